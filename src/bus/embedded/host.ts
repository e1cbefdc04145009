import { createServer, type Server } from "node:net";
import { BusClosedError } from "../../kernel/errors/errors.ts";
import type { Random } from "../../kernel/random.ts";
import { Broker, type BrokerOptions, type HostService } from "./broker.ts";
import { BROKER_LIMITS, type BrokerLimits } from "./limits.ts";

/** Never listen on any other address: the broker has no encryption. */
const LOOPBACK = "127.0.0.1";

interface HostOptions extends Pick<BrokerOptions, "port" | "name" | "readKey" | "clock" | "onWarning"> {
  readonly random: Random;
  readonly limits?: Partial<BrokerLimits> | undefined;
  /** Called when this node becomes the host. */
  readonly beginService: (() => HostService) | undefined;
}

/** Hosts the broker on this node if it can bind the port. The operating system lets only one process bind it. */
export class Host {
  readonly #options: HostOptions;
  #broker: Broker | undefined;
  #attempt: Promise<boolean> | undefined;
  #closed = false;

  constructor(options: HostOptions) {
    this.#options = options;
  }

  get isHosting(): boolean {
    return this.#broker !== undefined;
  }

  /** True if this node runs a service when it hosts. A node without one would lose the previous host's handover. */
  get hasService(): boolean {
    return this.#options.beginService !== undefined;
  }

  /**
   * Resolves to true if this node is the host, or to false if another process has the port.
   * @throws BusClosedError if the port cannot be bound for another reason
   */
  tryToHost(): Promise<boolean> {
    this.#attempt ??= this.#try().finally(() => {
      this.#attempt = undefined;
    });
    return this.#attempt;
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#attempt?.catch(() => undefined);
    await this.#broker?.handOver();
    await this.#broker?.close();
    this.#broker = undefined;
  }

  async #try(): Promise<boolean> {
    if (this.#broker !== undefined) return true;
    if (this.#closed) return false;
    const { port, name, readKey, clock, random, limits, beginService, onWarning } = this.#options;
    const server = createServer({ noDelay: true });
    if (!(await listen(server, port))) return false;
    this.#broker = new Broker({
      server,
      port,
      // Include the time, so that the id differs at each start even with a seeded random generator.
      id: `rollcall-${Math.floor(clock.now().wallMs).toString(36)}-${random.u32().toString(36)}${random.u32().toString(36)}`,
      name,
      readKey,
      limits: { ...BROKER_LIMITS, ...limits },
      clock,
      service: beginService?.(),
      onWarning,
    });
    return true;
  }
}

function listen(server: Server, port: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    server.once("error", (cause: NodeJS.ErrnoException) => {
      if (cause.code === "EADDRINUSE") resolve(false);
      else
        reject(
          new BusClosedError(`Cannot listen on ${LOOPBACK}:${port} for the embedded bus: ${cause.message}`, {
            cause,
          }),
        );
    });
    // Without `exclusive`, node:cluster workers would share the port, and every worker would think that it is the host.
    server.listen({ host: LOOPBACK, port, exclusive: true }, () => {
      server.removeAllListeners("error");
      server.on("error", () => undefined);
      resolve(true);
    });
  });
}
