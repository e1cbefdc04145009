import { vi } from "vitest";
import type { GreetedServer } from "../../../../src/drivers/jetstream/connect.ts";
import { JetstreamConnection } from "../../../../src/drivers/jetstream/connection.ts";
import { jetstreamLeases } from "../../../../src/drivers/jetstream/leases.ts";
import { checkJetstreamLeases } from "../../../../src/drivers/jetstream/options.ts";
import { ServerFinder } from "../../../../src/drivers/jetstream/server-finder.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { decodeEntry, type LogEntry } from "../../../../src/lease/codec/entry.ts";
import type { LeaseLinks } from "../../../../src/lease/port.ts";
import { type LeaseReply, type LeaseRequest, makeSessionId } from "../../../../src/lease/requests.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

export const TTL_MS = 6_000;
export const SILENCE_MS = TTL_MS / 3;
const STEP_MS = 100;

interface Stored {
  readonly at: number;
  readonly subject: string;
  readonly data: Uint8Array;
  writtenMs: number;
}

/**
 * A JetStream stream in virtual time, for faults that a real server cannot be made to show on demand: copies of the log that
 * differ, and deliveries that get lost. It replaces only the NATS client.
 */
export class ScriptedStream implements AsyncDisposable {
  readonly clock = new VirtualClock();
  readonly clients: ScriptedClient[] = [];
  messages: Stored[] = [];
  /** Sequence numbers that the stream reports as deleted. */
  readonly deleted: number[] = [];
  last = 0;
  /** How many messages the server that reports the stream's state is behind. */
  lag = 0;
  /** True while writes reach no majority. */
  isCutOff = false;
  maxBytes = -1;
  /** How many of the next consumers are placed on a server that is down. */
  deadConsumers = 0;
  /** How many messages before the requested one a consumer starts. */
  consumerLag = 0;
  version = "2.11.0";
  /** The fields between `$JS.ACK` and the sequence numbers in a delivery's reply subject. */
  replyPrefix = "stream.consumer.1";
  readonly #nodes: StreamNode[] = [];
  readonly #spies = [
    vi
      .spyOn(ServerFinder.prototype, "find")
      .mockResolvedValue({ address: { text: "scripted" } } as GreetedServer),
    vi.spyOn(ServerFinder.prototype, "listBeside").mockImplementation((own, clientName) => {
      const { nats } = checkJetstreamLeases({});
      return { nats: { ...nats, servers: [] }, own, clientName, clock: this.clock, greet: vi.fn() };
    }),
    vi.spyOn(JetstreamConnection, "open").mockImplementation(async (_server, settings, handlers) => {
      const client = new ScriptedClient(this, settings.clientName);
      this.clients.push(client);
      return Reflect.construct(JetstreamConnection, [client, settings, handlers]);
    }),
  ];

  get entries(): LogEntry[] {
    return this.messages
      .filter(({ subject }) => subject.endsWith(".entry"))
      .map(({ data }) => decodeEntry(data));
  }

  async connect(name: string): Promise<StreamNode> {
    const node = new StreamNode(this, name);
    this.#nodes.push(node);
    await this.flow();
    return node;
  }

  store(subject: string, data: Uint8Array): void {
    this.last += 1;
    this.messages.push({
      at: this.last,
      subject,
      data,
      writtenMs: Math.floor(this.clock.now().monotonicMs) + this.last,
    });
  }

  /** Delivers messages until nothing more happens, without advancing the clock. */
  async flow(): Promise<void> {
    do {
      this.clock.advanceBy(0);
      await new Promise(setImmediate);
    } while (this.clients.filter((client) => client.deliver()).length > 0 || this.clock.isTurnOpen);
  }

  async run(ms: number): Promise<void> {
    for (let leftMs = ms; leftMs > 0; leftMs -= STEP_MS) {
      for (const client of this.clients) client.heartbeat();
      this.clock.advanceBy(Math.min(leftMs, STEP_MS));
      await this.flow();
    }
  }

  /** Also checks that closed links leave no timer and no connection. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.#nodes) await node.links.close();
    for (const spy of this.#spies) spy.mockRestore();
    const open = this.clients.filter((client) => !client.isClosed()).length;
    if (open + this.clock.pending > 0)
      throw new Error(`${open} connections and ${this.clock.pending} timers are left`);
  }
}

/** The part of a NATS connection that `JetstreamConnection` uses. */
class ScriptedClient {
  /** True while the server delivers nothing to this client, not even heartbeats. */
  isStalled = false;
  /** How many of the next deliveries get lost in transit. */
  losses = 0;
  readonly published: string[] = [];
  readonly #stream: ScriptedStream;
  readonly #callbacks = new Map<string, (error: null, message: object) => void>();
  readonly #closed: Promise<void>;
  #close: (() => void) | undefined;
  #inbox: string | undefined;
  #next = 0;
  #delivered = 0;

  constructor(
    stream: ScriptedStream,
    readonly name: string,
  ) {
    this.#stream = stream;
    this.#closed = new Promise((resolve) => {
      this.#close = resolve;
    });
  }

  get info() {
    return { version: this.#stream.version, cluster: "scripted" };
  }

  async *status(): AsyncIterable<never> {}

  async flush(): Promise<void> {}

  closed(): Promise<void> {
    return this.#closed;
  }

  isClosed(): boolean {
    return this.#close === undefined;
  }

  async close(): Promise<void> {
    this.#close?.();
    this.#close = undefined;
  }

  subscribe(subject: string, { callback }: { callback: (error: null, message: object) => void }): void {
    this.#callbacks.set(subject, callback);
  }

  publish(subject: string, data?: Uint8Array): void {
    this.published.push(subject);
    if (data !== undefined && !this.#stream.isCutOff) this.#stream.store(subject, data);
  }

  async request(subject: string) {
    if (this.#stream.isCutOff) throw new Error("TIMEOUT");
    this.publish(subject, new Uint8Array());
    const answer = { seq: this.#stream.last };
    return { string: () => JSON.stringify(answer), json: () => answer };
  }

  async jetstreamManager() {
    const stream = this.#stream;
    const config = {
      subjects: ["rollcall-lease.default.>"],
      num_replicas: 3,
      retention: "limits",
      discard: "new",
      max_bytes: stream.maxBytes,
    };
    const info = async () => {
      const first = stream.messages[0]?.at ?? stream.last + 1;
      return {
        config,
        state: { first_seq: first, last_seq: stream.last - stream.lag, deleted: [...stream.deleted] },
      };
    };
    const purge = async (_name: string, { seq }: { seq: number }) => {
      const before = stream.messages.length;
      stream.messages = stream.messages.filter(({ at }) => at >= seq);
      return { purged: before - stream.messages.length };
    };
    const add = async (_name: string, consumer: { deliver_subject: string; opt_start_seq: number }) => {
      if (stream.deadConsumers > 0) {
        stream.deadConsumers -= 1;
        await new Promise(() => undefined);
      }
      this.#inbox = consumer.deliver_subject;
      this.#next = consumer.opt_start_seq - stream.consumerLag;
    };
    return { streams: { info, purge }, consumers: { add } };
  }

  /** Delivers the stored messages that are due. Returns true if there were any. */
  deliver(): boolean {
    if (this.isStalled || this.isClosed() || this.#inbox === undefined) return false;
    const due = this.#stream.messages.filter(({ at }) => at >= this.#next);
    for (const { at, subject, data, writtenMs } of due) {
      this.#next = at + 1;
      this.#delivered += 1;
      const reply = `$JS.ACK.${this.#stream.replyPrefix}.${at}.${this.#delivered}.${writtenMs * 1e6}.0`;
      if (this.losses > 0) this.losses -= 1;
      else this.#toInbox({ subject, data, reply });
    }
    return due.length > 0;
  }

  heartbeat(headers: Record<string, string> = {}): void {
    if (this.isStalled) return;
    const all = new Map(Object.entries({ "Nats-Last-Consumer": `${this.#delivered}`, ...headers }));
    this.#toInbox({
      data: new Uint8Array(),
      headers: { code: 100, get: (key: string) => all.get(key) ?? "" },
    });
  }

  /** Rejects the request with this id, either as a server with a full account would or with a NATS status code. */
  refuse(id: number, code?: number): void {
    const data = Buffer.from(JSON.stringify({ error: { description: "account is full", err_code: 10_002 } }));
    for (const [subject, callback] of this.#callbacks)
      if (subject.endsWith(".ack.*"))
        callback(null, { subject: subject.replace("*", `${id}`), data, headers: { code } });
  }

  #toInbox(message: object): void {
    this.#callbacks.get(this.#inbox ?? "")?.(null, message);
  }
}

/** One node's lease link, and what it has reported. */
export class StreamNode {
  readonly links: LeaseLinks;
  readonly replies = new Map<number, LeaseReply>();
  readonly warnings: string[] = [];
  readonly calls: ("connected" | "disconnected")[] = [];
  readonly attempts: ("connecting" | "failed")[] = [];
  readonly session;
  readonly #stream: ScriptedStream;
  readonly #name: string;
  #lastId = 0;

  constructor(stream: ScriptedStream, name: string) {
    this.#stream = stream;
    this.#name = name;
    this.session = { session: makeSessionId(name, 1), connection: 1 };
    this.links = jetstreamLeases({ ttlMs: TTL_MS }).open({
      clientName: name,
      clock: stream.clock,
      random: new SeededRandom(name),
      onConnecting: () => this.attempts.push("connecting"),
      onConnectFailed: () => this.attempts.push("failed"),
      onConnected: () => this.calls.push("connected"),
      onDisconnected: () => this.calls.push("disconnected"),
      onReply: (_server, id, reply) => this.replies.set(id, reply),
      onWarning: (_server, message) => this.warnings.push(message),
    });
  }

  /** The client of the latest connection. */
  get client(): ScriptedClient {
    const client = this.#stream.clients.findLast(({ name }) => name === this.#name);
    if (client === undefined) throw new Error(`${this.#name} has not connected`);
    return client;
  }

  /** Returns the request's id. */
  send(request: LeaseRequest): number {
    this.#lastId += 1;
    this.links.send(0, this.#lastId, request);
    return this.#lastId;
  }

  async ask(request: LeaseRequest): Promise<LeaseReply | undefined> {
    const id = this.send(request);
    await this.#stream.flow();
    return this.replies.get(id);
  }

  async renew(): Promise<string | undefined> {
    return (await this.ask({ kind: "renew", ...this.session }))?.kind;
  }

  /** Opens the session, waits while the log is new, and acquires the name with this token. */
  async hold(name: string, proposal: number): Promise<void> {
    const opened = await this.ask({ kind: "open", ...this.session });
    if (opened?.kind === "kept") await this.#stream.run(opened.waitMs ?? 0);
    const item = { name, claim: 1, proposal, value: new Uint8Array(), ticket: undefined };
    const reply = await this.ask({ kind: "acquire", ...this.session, items: [item] });
    if (reply?.kind !== "acquired") throw new Error(`not acquired: ${JSON.stringify(reply)}`);
  }
}
