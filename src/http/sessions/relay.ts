import type { IncomingMessage } from "node:http";
import { z } from "zod";
import type { Clock } from "../../kernel/clock.ts";
import { LimitExceededError, NodeDownError, NoSuchProcessError } from "../../kernel/errors.ts";
import { nodeOfPid, type Pid } from "../../kernel/ids.ts";
import type { Random } from "../../kernel/random.ts";
import type { ClusterNode } from "../../node/types.ts";
import type { HandlerContext, Process } from "../../runtime/types.ts";
import type { ServiceLimits } from "../limits.ts";
import { ServiceError } from "../problem.ts";
import { secretId } from "../secrets.ts";
import { Line, type LineMessage } from "./line.ts";

interface RelayOptions {
  readonly node: ClusterNode;
  readonly clock: Clock;
  readonly random: Random;
  readonly limits: ServiceLimits;
}

/** Minimum time that the other end of a tunnel has to accept a message, in milliseconds. `stallMs` applies if it is longer. */
const PATIENCE_MS = 10_000;
/** Maximum messages in flight per tunnel, such as data, a liveness check and the end marker. */
const MESSAGES_PER_LINE = 4;

const line = z.string().max(64);
const lineMessage: z.ZodType<LineMessage> = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("open"), line, client: z.string().max(64) }),
  // JSON cannot express a Uint8Array, so HTTP clients of the service cannot inject data into a tunnel.
  z.object({ kind: z.literal("data"), line, bytes: z.instanceof(Uint8Array) }),
  z.object({ kind: z.literal("end"), line }),
  z.object({ kind: z.literal("close"), line }),
]);

/** Manages the tunnels between this service and others in the cluster, which carry requests to the server that owns a session. */
export class Relay {
  readonly #options: RelayOptions;
  /** The process at which this service is reached, also by its self-check. It outlives `close`, because a reply may be in flight. */
  readonly process: Process;
  readonly #lines = new Map<string, Line>();
  /** Outgoing tunnels. The value is true if the request only waits for events, so that its client can retry on another server. */
  readonly #handedOn = new Map<Line, boolean>();
  #onLine: (line: Line) => void = () => {};
  #onEmpty: () => void = () => {};

  constructor(options: RelayOptions) {
    this.#options = options;
    // There may be `connections` tunnels in each direction.
    const most = 2 * options.limits.connections * MESSAGES_PER_LINE;
    this.process = options.node.spawn((message, context) => this.#take(message, context), {
      concurrency: Math.min(most, 1_000_000),
      mailbox: Math.min(most, 10_000_000),
    });
  }

  /** Sets the handler for tunnels that other servers open. */
  serve(onLine: (line: Line) => void): void {
    this.#onLine = onLine;
  }

  /**
   * Opens a tunnel to another server.
   *
   * @param isWaiting true if the tunnel may be closed when this server shuts down, because its client will reconnect
   * @throws LimitExceededError
   */
  open(to: Pid, client: string, isWaiting: boolean): Line {
    const { limits, random } = this.#options;
    // The limit on sockets does not bound this, because a client may pipeline many requests on one connection.
    if (this.#handedOn.size >= limits.connections)
      throw new LimitExceededError(
        "connections",
        limits.connections,
        "Too many requests are being forwarded to other servers",
      );
    const opened = this.#add(secretId(random), client, to);
    this.#handedOn.set(opened, isWaiting);
    opened.once("close", () => this.#handedOn.delete(opened));
    return opened.open();
  }

  /** Closes the tunnels of waiting requests, and resolves when all tunnels have closed. */
  async close(): Promise<void> {
    for (const [line, isWaiting] of [...this.#handedOn])
      if (isWaiting)
        line.destroy(new ServiceError("DRAINING", "The node is shutting down. Use another server."));
    if (this.#lines.size > 0)
      await new Promise<void>((resolve) => {
        this.#onEmpty = resolve;
      });
  }

  terminate(): void {
    for (const line of [...this.#lines.values()]) line.destroy();
  }

  #take(said: unknown, { from }: HandlerContext): unknown {
    if (typeof said === "string") return "here";
    const message = lineMessage.parse(said);
    if (message.kind === "open" && from !== undefined) {
      const { connections } = this.#options.limits;
      if (this.#lines.size - this.#handedOn.size >= connections) return connections;
      this.#onLine(this.#add(message.line, message.client, from));
      return undefined;
    }
    const known = this.#lines.get(message.line);
    if (known === undefined && message.kind !== "close") throw new Error("The connection was closed.");
    return known?.hear(message);
  }

  #add(id: string, client: string, peer: Pid): Line {
    const { clock, limits, node } = this.#options;
    const timeoutMs = Math.max(PATIENCE_MS, limits.stallMs);
    const line = new Line({
      id,
      client,
      clock,
      tell: (message) => node.call(peer, message, { from: this.process, timeoutMs }),
      onClose: () => {
        this.#lines.delete(id);
        if (this.#lines.size === 0) this.#onEmpty();
      },
    });
    this.#lines.set(id, line);
    return line;
  }
}

/** True if another server authorized this request and forwarded it here. */
export function isHandedOn({ socket }: IncomingMessage): boolean {
  return (socket as unknown) instanceof Line;
}

/** Node's error codes for a request or stream that was cut off. */
const CUT_OFF: ReadonlySet<unknown> = new Set(["ECONNRESET", "ERR_STREAM_PREMATURE_CLOSE"]);

/** Converts a forwarding failure to `NO_SUCH_SESSION` if the session's server is unreachable or went away before replying. */
export function explainSilence(error: unknown, home: Pid): unknown {
  const isCutOff = error instanceof Error && "code" in error && CUT_OFF.has(error.code);
  if (!(isCutOff || error instanceof NodeDownError || error instanceof NoSuchProcessError)) return error;
  const node = nodeOfPid(home);
  return new ServiceError(
    "NO_SUCH_SESSION",
    `The server of the session is gone: ${node}. Open a new session.`,
  );
}
