import type { Server, Socket } from "node:net";
import { addCount } from "../../kernel/collections/add-count.ts";
import { afterActiveTime } from "../../kernel/time/active-time.ts";
import { type Clock, waitAtMost } from "../../kernel/time/clock.ts";
import { SubscriberIndex } from "../subscriber-index.ts";
import { BROKER_INFO_FIELD, BROKER_VERSION, challenge } from "./handshake.ts";
import type { ReadKey } from "./key.ts";
import type { BrokerLimits } from "./limits.ts";
import { Session, type Subscription } from "./session.ts";
import { CANDIDATES_SUBJECT, encodeHandover, SUCCESSION_SUBJECT, SUCCESSOR_REQUEST } from "./succession.ts";

/**
 * The subject on which the broker reports that a client name's last connection has ended, in the format of NATS `$SYS`
 * advisories.
 */
export const DISCONNECT_SUBJECT = "$ROLLCALL.DISCONNECT";

/** How long clients have to read pending output after the broker closes their connection. */
const CLOSE_GRACE_MS = 500;

/** How long a stopping host waits for a successor to volunteer. An idle node replies immediately. */
const SUCCESSOR_WAIT_MS = 500;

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

export interface BrokerOptions {
  readonly server: Server;
  readonly port: number;
  /** Unique for each start of a broker. */
  readonly id: string;
  /** The client name of the hosting node. */
  readonly name: string;
  readonly readKey: ReadKey;
  readonly limits: BrokerLimits;
  readonly clock: Clock;
  readonly service: HostService | undefined;
  onWarning(message: string): void;
}

/**
 * A message broker for the subset of core NATS that the nodes of one machine need: publish and subscribe with wildcards,
 * and "no responders". It admits only clients with its key, never echoes their messages, and has no clustering or persistence.
 */
export class Broker {
  readonly #options: BrokerOptions;
  readonly #subscribers = new SubscriberIndex<Subscription>();
  readonly #sessions = new Set<Session>();
  /** The connections that have not yet proved the key, oldest first, with the greeting of each. */
  readonly #unproven = new Map<Session, object>();
  /** Number of connections per client name. A disconnect advisory is sent when the last one ends. */
  readonly #names = new Map<string, number>();
  /** The clients that have output to flush. */
  readonly #dirty = new Set<Session>();
  #lastClient = 0;
  #closing = false;
  #onSuccessor: (answer: Uint8Array) => void = () => undefined;

  constructor(options: BrokerOptions) {
    this.#options = options;
    options.server.on("connection", (socket) => this.#accept(socket));
  }

  publish(from: Session | undefined, subject: string, reply: string | undefined, body: Buffer): void {
    const { service } = this.#options;
    if (subject === service?.subject || subject === CANDIDATES_SUBJECT) {
      if (subject === CANDIDATES_SUBJECT) this.#onSuccessor(body);
      else if (service !== undefined) this.#answer(service, body);
      return;
    }
    let wasDelivered = false;
    for (const { session, sid } of this.#subscribers.match(subject)) {
      if (session === from) continue;
      wasDelivered = true;
      session.deliver(sid, subject, reply, body);
    }
    if (!wasDelivered && reply !== undefined && from !== undefined) this.#sendNoResponders(from, reply);
  }

  add(subscription: Subscription): void {
    this.#subscribers.add(subscription.subject, subscription);
  }

  remove(subscription: Subscription): void {
    this.#subscribers.remove(subscription.subject, subscription);
  }

  rename(session: Session, name: string): void {
    this.#releaseName(session.name);
    addCount(this.#names, name, 1);
  }

  /** Marks the client as having output to flush at the end of the turn. */
  markDirty(session: Session): void {
    this.#dirty.add(session);
  }

  /** True if only the broker may publish to this subject. */
  isReserved(subject: string): boolean {
    return subject === DISCONNECT_SUBJECT;
  }

  onSlowClient(clientName: string, pendingBytes: number): void {
    this.#options.onWarning(
      `The embedded bus disconnected ${clientName}, which was too slow to read its messages (${pendingBytes} bytes were waiting).`,
    );
  }

  /**
   * Gives a place to a client that has proved the key, and sends it the host's proof.
   * @returns false if the client was refused instead
   */
  admit(session: Session, proof: string): boolean {
    if (this.#refuseIfFull(session)) return false;
    session.sendInfo({ ...this.#unproven.get(session), server_name: this.#options.name, proof });
    this.#unproven.delete(session);
    this.#sessions.add(session);
    return true;
  }

  forget(session: Session): void {
    this.#unproven.delete(session);
    if (!this.#sessions.delete(session)) return;
    for (const subscription of session.dropSubscriptions()) this.remove(subscription);
    if (this.#releaseName(session.name) && !this.#closing) this.#publishDisconnect(session.name);
  }

  /** Hands the service's state over to the next host. Call this before `close`. */
  async handOver(): Promise<void> {
    const { clock, service } = this.#options;
    if (service === undefined || this.#subscribers.match(SUCCESSION_SUBJECT).length === 0) return;
    const answered = new Promise<void>((resolve) => {
      this.#onSuccessor = (answer) => {
        this.#onSuccessor = () => undefined;
        const state = service.end();
        const handover = state && encodeHandover(answer, state);
        if (handover !== undefined) {
          this.#publishOwn(handover.subject, handover.data);
          this.#publishOwn(SUCCESSION_SUBJECT, handover.announcement);
        }
        resolve();
      };
    });
    this.#publishOwn(SUCCESSION_SUBJECT, SUCCESSOR_REQUEST);
    this.#flush();
    await waitAtMost(clock, SUCCESSOR_WAIT_MS, answered);
    this.#onSuccessor = () => undefined;
  }

  /** Stops listening, flushes pending output, then closes every connection. */
  async close(): Promise<void> {
    this.#closing = true;
    const closed = new Promise<void>((resolve) => this.#options.server.close(() => resolve()));
    for (const session of [...this.#sessions, ...this.#unproven.keys()]) session.close();
    await closed;
  }

  /** Destroys a closing socket if the client does not read the remaining output in time. */
  destroyAfterGrace(socket: Socket): void {
    socket.once(
      "close",
      this.#options.clock.after(CLOSE_GRACE_MS, () => socket.destroy()),
    );
  }

  #accept(socket: Socket): void {
    const { limits, readKey } = this.#options;
    const asked = challenge(socket, readKey);
    const session = new Session(this, socket, limits, asked);
    socket.setNoDelay(true);
    // Ignore errors. The `close` event that follows does the cleanup.
    socket.on("error", () => undefined);
    socket.on("close", () => {
      this.forget(session);
      this.#flush();
    });
    if (this.#refuseIfFull(session)) return;
    // The oldest gives way, so that idle strangers cannot keep a node out.
    if (this.#unproven.size >= limits.clients) this.#unproven.keys().next().value?.destroy();
    socket.on("data", (chunk: Buffer) => {
      session.receive(chunk);
      this.#flush();
    });
    this.#lastClient += 1;
    const greeting = { ...this.#info(this.#lastClient), nonce: asked.nonce };
    this.#unproven.set(session, greeting);
    session.sendInfo(greeting);
    this.#expectProof(session, socket);
    this.#flush();
  }

  #refuseIfFull(session: Session): boolean {
    const isFull = this.#closing || this.#sessions.size >= this.#options.limits.clients;
    if (isFull) session.refuse("maximum connections exceeded");
    return isFull;
  }

  #expectProof(session: Session, socket: Socket): void {
    const { clock, limits } = this.#options;
    const cancel = afterActiveTime(clock, limits.connectMs, () => {
      if (session.awaitsProof) session.refuse(`no CONNECT within ${limits.connectMs} ms`);
    });
    socket.on("close", cancel);
  }

  #info(clientId: number): object {
    const { id, port, limits } = this.#options;
    return {
      server_id: id,
      version: "2.9.0",
      proto: 1,
      host: "127.0.0.1",
      port,
      headers: true,
      max_payload: limits.maxPayload,
      client_id: clientId,
      [BROKER_INFO_FIELD]: BROKER_VERSION,
    };
  }

  /** Sends the output caused by one incoming chunk, in one write per affected client. */
  #flush(): void {
    // The loop also visits the receivers of an advisory that disconnecting a slow client produces.
    for (const session of this.#dirty) {
      this.#dirty.delete(session);
      session.flush();
    }
  }

  #answer(service: HostService, request: Uint8Array): void {
    const answer = service.answer(request);
    if (answer === undefined || this.isReserved(answer.subject) || answer.subject === service.subject) return;
    this.#publishOwn(answer.subject, answer.data);
  }

  #publishOwn(subject: string, data: Uint8Array): void {
    this.publish(undefined, subject, undefined, Buffer.from(data));
  }

  #sendNoResponders(from: Session, reply: string): void {
    for (const subscription of this.#subscribers.match(reply)) {
      if (subscription.session !== from) continue;
      from.sendNoResponders(subscription.sid, reply);
      return;
    }
  }

  /** @returns true if this was the last connection with that client name */
  #releaseName(name: string): boolean {
    return addCount(this.#names, name, -1) === 0;
  }

  #publishDisconnect(name: string): void {
    this.#publishOwn(DISCONNECT_SUBJECT, Buffer.from(JSON.stringify({ client: { name } })));
  }
}
