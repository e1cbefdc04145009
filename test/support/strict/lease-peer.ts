import { SeededRandom } from "../../../src/kernel/random.ts";
import type { LeaseLinks, LeaseStore } from "../../../src/lease/port.ts";
import type { LeaseReply, LeaseRequest } from "../../../src/lease/requests.ts";
import { RealClock } from "../clocks/real-clock.ts";
import { eventually } from "../eventually.ts";

/** A low-level client that sends raw requests to lease servers. */
export class LeasePeer {
  readonly name: string;
  readonly calls: string[] = [];
  readonly warnings: string[] = [];
  readonly #links: LeaseLinks;
  readonly #waiting = new Map<
    number,
    { readonly server: number; readonly settle: (reply: LeaseReply | undefined) => void }
  >();
  readonly #connected = new Set<number>();
  #lastId = 0;

  constructor(store: LeaseStore, name: string) {
    this.name = name;
    this.#links = store.open({
      clientName: name,
      clock: new RealClock(),
      random: new SeededRandom(name),
      onConnected: (server) => {
        this.calls.push(`connected ${server}`);
        this.#connected.add(server);
      },
      onDisconnected: (server) => {
        this.calls.push(`disconnected ${server}`);
        this.#connected.delete(server);
        for (const [id, waiting] of this.#waiting) if (waiting.server === server) this.#settle(id, undefined);
      },
      onReply: (server, id, reply) => {
        this.calls.push(`${reply.kind} ${server}`);
        this.#settle(id, reply);
      },
      onWarning: (_server, message) => this.warnings.push(message),
    });
  }

  isConnected(server: number): boolean {
    return this.#connected.has(server);
  }

  async connected(server: number): Promise<void> {
    await eventually(() => this.isConnected(server), {
      what: () => [...this.calls.slice(-10), ...this.warnings.slice(-3)].join("; "),
    });
  }

  /** Sends a request immediately, so requests go out in call order. The promise never settles if the connection is lost. */
  ask(server: number, request: LeaseRequest): Promise<LeaseReply> {
    return this.#send(server, request).then((reply) => reply ?? new Promise<never>(() => undefined));
  }

  /** Like `ask`, but retries after each reconnect until it gets a reply. Only for idempotent requests. */
  async askWithRetry(server: number, request: LeaseRequest): Promise<LeaseReply> {
    for (;;) {
      await this.connected(server);
      const reply = await this.#send(server, request);
      if (reply !== undefined) return reply;
    }
  }

  close(): Promise<void> {
    return this.#links.close();
  }

  /** @returns undefined if the connection is lost before the reply arrives */
  #send(server: number, request: LeaseRequest): Promise<LeaseReply | undefined> {
    this.#lastId += 1;
    const id = this.#lastId;
    const reply = new Promise<LeaseReply | undefined>((settle) => this.#waiting.set(id, { server, settle }));
    this.#links.send(server, id, request);
    return reply;
  }

  #settle(id: number, reply: LeaseReply | undefined): void {
    this.#waiting.get(id)?.settle(reply);
    this.#waiting.delete(id);
  }
}
