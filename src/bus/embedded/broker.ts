import type { Server, Socket } from "node:net";
import { afterAwake } from "../../kernel/awake.ts";
import { type Clock, within } from "../../kernel/clock.ts";
import { Interest } from "../interest.ts";
import type { BrokerLimits } from "./limits.ts";
import { Session, type Subscription } from "./session.ts";
import { HEIRS, QUESTION, SUCCESSION, writeWill } from "./succession.ts";

/**
 * The subject on which the broker reports that a client name's last connection has ended, in the format of NATS `$SYS`
 * advisories.
 */
export const DISCONNECTS = "$ROLLCALL.DISCONNECT";

/** The INFO field that identifies a Rollcall broker. Its value is the version of the embedded bus protocol. */
export const BROKER_MARK = "rollcall_broker";
export const BROKER_VERSION = 1;

/** How long clients have to read pending output after the broker closes their connection. */
const GOODBYE_MS = 500;

/** How long a stopping host waits for a successor to volunteer. An idle node replies immediately. */
const HEIR_MS = 500;

/** A request handler that runs in the process that hosts the broker. */
export interface HostService {
  /** Messages on this subject go to the service, and to no client. */
  readonly subject: string;
  /** @returns the reply, or undefined for none */
  answer(request: Uint8Array): { readonly subject: string; readonly data: Uint8Array } | undefined;
  /**
   * Stops answering requests.
   * @returns the state to hand over to the next host, if any
   */
  end(): Uint8Array | undefined;
}

interface BrokerOptions {
  readonly server: Server;
  readonly port: number;
  /** Unique for each start of a broker. */
  readonly id: string;
  /** The client name of the hosting node. */
  readonly name: string;
  readonly limits: BrokerLimits;
  readonly clock: Clock;
  readonly service: HostService | undefined;
  onSlowClient(clientName: string, pendingBytes: number): void;
}

/**
 * A message broker for the subset of core NATS that the nodes of one machine need: publish and subscribe with wildcards, queue
 * groups, headers and "no responders". It has no accounts, clustering or persistence.
 */
export class Broker {
  readonly #options: BrokerOptions;
  readonly #interest = new Interest<Subscription>();
  readonly #sessions = new Map<Session, Socket>();
  /** Number of connections per client name. A disconnect advisory is sent when the last one ends. */
  readonly #names = new Map<string, number>();
  #touched: Session[] = [];
  readonly #isTouched = new Set<Session>();
  #lastClient = 0;
  #turn = 0;
  #closing = false;
  #onHeir: (answer: Uint8Array) => void = () => undefined;

  constructor(options: BrokerOptions) {
    this.#options = options;
    options.server.on("connection", (socket) => this.#accept(socket));
  }

  publish(
    from: Session | undefined,
    subject: string,
    reply: string | undefined,
    headerBytes: number,
    body: Buffer,
  ): void {
    const { service } = this.#options;
    if (subject === service?.subject || subject === HEIRS) {
      const data = headerBytes > 0 ? body.subarray(headerBytes) : body;
      if (subject === HEIRS) this.#onHeir(data);
      else if (service !== undefined) this.#answer(service, data);
      return;
    }
    let wasDelivered = false;
    let queues: Map<string, Subscription[]> | undefined;
    for (const subscription of this.#interest.match(subject)) {
      if (subscription.session === from && !from.echo) continue;
      wasDelivered = true;
      if (subscription.queue === undefined) {
        subscription.session.deliver(subscription, subject, reply, headerBytes, body);
      } else {
        queues ??= new Map();
        const members = queues.get(subscription.queue);
        if (members === undefined) queues.set(subscription.queue, [subscription]);
        else members.push(subscription);
      }
    }
    for (const members of queues?.values() ?? []) {
      this.#turn += 1;
      const chosen = members[this.#turn % members.length];
      chosen?.session.deliver(chosen, subject, reply, headerBytes, body);
    }
    if (!wasDelivered && reply !== undefined && from?.noResponders === true)
      this.#sayNoResponders(from, reply);
  }

  add(subscription: Subscription): void {
    this.#interest.add(subscription.subject, subscription);
  }

  remove(subscription: Subscription): void {
    this.#interest.remove(subscription.subject, subscription);
  }

  rename(session: Session, name: string): void {
    this.#unname(session.name);
    this.#names.set(name, (this.#names.get(name) ?? 0) + 1);
  }

  /** Marks the client as having output to flush at the end of the turn. */
  touch(session: Session): void {
    if (this.#isTouched.has(session)) return;
    this.#isTouched.add(session);
    this.#touched.push(session);
  }

  /** True if only the broker may publish to this subject. */
  isReserved(subject: string): boolean {
    return subject === DISCONNECTS;
  }

  onSlowClient(clientName: string, pendingBytes: number): void {
    this.#options.onSlowClient(clientName, pendingBytes);
  }

  forget(session: Session): void {
    if (!this.#sessions.delete(session)) return;
    for (const subscription of session.dropSubscriptions()) this.remove(subscription);
    if (this.#unname(session.name) && !this.#closing) this.#advise(session.name);
  }

  /** Hands the service's state over to the next host. Call this before `close`. */
  async handOver(): Promise<void> {
    const { clock, service } = this.#options;
    if (service === undefined || this.#interest.match(SUCCESSION).length === 0) return;
    const answered = new Promise<void>((resolve) => {
      this.#onHeir = (answer) => {
        this.#onHeir = () => undefined;
        const estate = service.end();
        const will = estate && writeWill(answer, estate);
        if (will !== undefined) {
          this.#say(will.subject, will.data);
          this.#say(SUCCESSION, will.heir);
        }
        resolve();
      };
    });
    this.#say(SUCCESSION, QUESTION);
    this.#flush();
    await within(clock, HEIR_MS, answered);
    this.#onHeir = () => undefined;
  }

  /** Stops listening, flushes pending output, then closes every connection. */
  async close(): Promise<void> {
    this.#closing = true;
    const closed = new Promise<void>((resolve) => this.#options.server.close(() => resolve()));
    for (const session of [...this.#sessions.keys()]) session.hangUp();
    await closed;
  }

  /** Destroys a closing socket if the client does not read the remaining output in time. */
  endWithin(socket: Socket): void {
    socket.once(
      "close",
      this.#options.clock.after(GOODBYE_MS, () => socket.destroy()),
    );
  }

  #accept(socket: Socket): void {
    const { limits } = this.#options;
    const session = new Session(this, socket, limits);
    socket.setNoDelay(true);
    // Ignore errors. The `close` event that follows does the cleanup.
    socket.on("error", () => undefined);
    socket.on("close", () => {
      this.forget(session);
      this.#flush();
    });
    if (this.#closing || this.#sessions.size >= limits.clients) {
      session.refuse("maximum connections exceeded");
      return;
    }
    this.#sessions.set(session, socket);
    socket.on("data", (chunk: Buffer) => {
      session.receive(chunk);
      this.#flush();
    });
    this.#lastClient += 1;
    session.greet(this.#info(this.#lastClient));
    this.#expectConnect(session, socket);
    this.#flush();
  }

  #expectConnect(session: Session, socket: Socket): void {
    const { clock, limits } = this.#options;
    const cancel = afterAwake(clock, limits.connectMs, () => {
      if (!session.hasConnected) session.refuse(`no CONNECT within ${limits.connectMs} ms`);
    });
    socket.on("close", cancel);
  }

  #info(clientId: number): object {
    const { id, name, port, limits } = this.#options;
    return {
      server_id: id,
      server_name: name,
      version: "2.9.0",
      proto: 1,
      host: "127.0.0.1",
      port,
      headers: true,
      max_payload: limits.maxPayload,
      client_id: clientId,
      [BROKER_MARK]: BROKER_VERSION,
    };
  }

  /** Sends the output caused by one incoming chunk, in one write per affected client. */
  #flush(): void {
    const touched = this.#touched;
    if (touched.length === 0) return;
    this.#touched = [];
    this.#isTouched.clear();
    for (const session of touched) session.flush();
    // Disconnecting a slow client may have produced an advisory.
    this.#flush();
  }

  #answer(service: HostService, request: Uint8Array): void {
    const answer = service.answer(request);
    if (answer === undefined || this.isReserved(answer.subject) || answer.subject === service.subject) return;
    this.#say(answer.subject, answer.data);
  }

  #say(subject: string, data: Uint8Array): void {
    this.publish(undefined, subject, undefined, 0, Buffer.from(data));
  }

  #sayNoResponders(from: Session, reply: string): void {
    for (const subscription of this.#interest.match(reply)) {
      if (subscription.session !== from) continue;
      from.sayNoResponders(subscription.sid, reply);
      return;
    }
  }

  /** @returns true if this was the last connection with that client name */
  #unname(name: string): boolean {
    const count = this.#names.get(name);
    if (count === undefined) return false;
    if (count > 1) this.#names.set(name, count - 1);
    else this.#names.delete(name);
    return count === 1;
  }

  #advise(name: string): void {
    this.#say(DISCONNECTS, Buffer.from(JSON.stringify({ client: { name } })));
  }
}
