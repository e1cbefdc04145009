import type { Socket } from "node:net";
import { tryParseJson } from "../../kernel/text/json.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import { WriteBuffer } from "../write-buffer.ts";
import type { Broker } from "./broker.ts";
import { CommandParser, type CommandSink } from "./command-parser.ts";
import { type Challenge, KEY_REFUSAL } from "./handshake.ts";
import type { BrokerLimits } from "./limits.ts";

export interface Subscription {
  readonly session: Session;
  readonly subject: string;
  readonly sid: string;
}

const NO_RESPONDERS = "NATS/1.0 503\r\n\r\n";

/** One client of the broker: its name, subscriptions and output buffer. */
export class Session implements CommandSink {
  readonly #broker: Broker;
  readonly #socket: Socket;
  readonly #limits: BrokerLimits;
  readonly #parser: CommandParser;
  readonly #outbox = new WriteBuffer();
  readonly #subscriptions = new Map<string, Subscription>();
  /** Undefined once the client has proved the key. */
  #challenge: Challenge | undefined;
  #name = "";
  #ended = false;

  constructor(broker: Broker, socket: Socket, limits: BrokerLimits, challenge: Challenge) {
    this.#challenge = challenge;
    this.#broker = broker;
    this.#socket = socket;
    this.#limits = limits;
    this.#parser = new CommandParser(this, limits);
  }

  get name(): string {
    return this.#name;
  }

  get awaitsProof(): boolean {
    return this.#challenge !== undefined;
  }

  sendInfo(info: object): void {
    this.#sendLine(`INFO ${JSON.stringify(info)}`);
  }

  receive(chunk: Buffer): void {
    if (this.#ended) return;
    const violation = this.#parser.push(chunk);
    if (violation !== undefined) this.refuse(violation);
  }

  /** Sends the reason as an error, then disconnects. */
  refuse(reason: string): void {
    if (this.#ended) return;
    this.#sendLine(`-ERR '${reason}'`);
    this.close();
  }

  /** Flushes pending output, then closes the connection. */
  close(): void {
    this.flush();
    this.#end();
    this.#socket.end();
    this.#broker.destroyAfterGrace(this.#socket);
    this.#broker.forget(this);
  }

  /** Destroys the connection and drops pending output. */
  destroy(): void {
    this.#end();
    this.#socket.destroy();
    this.#broker.forget(this);
  }

  /** Sends all output of this event-loop turn in one write. Disconnects a client that does not read, instead of buffering more. */
  flush(): void {
    if (this.#outbox.length === 0 || this.#ended) return;
    this.#socket.write(this.#outbox.take());
    if (this.#socket.writableLength > this.#limits.pendingBytes)
      this.#dropSlowClient(this.#socket.writableLength);
  }

  /** @returns the removed subscriptions */
  dropSubscriptions(): readonly Subscription[] {
    const left = [...this.#subscriptions.values()];
    this.#subscriptions.clear();
    return left;
  }

  deliver(sid: string, subject: string, reply: string | undefined, body: Buffer): void {
    if (this.#ended) return;
    const answer = reply === undefined ? "" : `${reply} `;
    this.#outbox.line(`MSG ${subject} ${sid} ${answer}${body.length}\r\n`);
    this.#outbox.body(body);
    this.#broker.markDirty(this);
    // The messages of a single turn can exceed the limit if a client has many subscriptions to one subject.
    if (this.#outbox.length > this.#limits.pendingBytes) this.#dropSlowClient(this.#outbox.length);
  }

  /** Sends a "no responders" status to the subscription that waits for the reply. */
  sendNoResponders(sid: string, reply: string): void {
    this.#outbox.line(
      `HMSG ${reply} ${sid} ${NO_RESPONDERS.length} ${NO_RESPONDERS.length}\r\n${NO_RESPONDERS}\r\n`,
    );
    this.#broker.markDirty(this);
  }

  onConnect(json: Buffer): void {
    const options = tryParseJson(json.toString());
    if (options === undefined) {
      this.refuse("Parser Error");
      return;
    }
    if (this.#challenge !== undefined) {
      const proof = this.#challenge.answer(options);
      if (proof === undefined) this.refuse(KEY_REFUSAL);
      else if (this.#broker.admit(this, proof)) this.#challenge = undefined;
      return;
    }
    const { name } = looseFields<"name">(options);
    if (typeof name === "string" && name !== this.#name) {
      this.#broker.rename(this, name);
      this.#name = name;
    }
  }

  onPing(): void {
    this.#sendLine("PONG");
  }

  onSubscribe(subject: string, sid: string): void {
    // A reconnecting client may send a subscription twice: once from its subscription list, once from its output queue.
    if (this.#subscriptions.has(sid)) return;
    if (this.#subscriptions.size >= this.#limits.subscriptionsPerClient) {
      this.refuse("maximum subscriptions exceeded");
      return;
    }
    const subscription: Subscription = { session: this, subject, sid };
    this.#subscriptions.set(sid, subscription);
    this.#broker.add(subscription);
  }

  onUnsubscribe(sid: string): void {
    const subscription = this.#subscriptions.get(sid);
    this.#subscriptions.delete(sid);
    if (subscription !== undefined) this.#broker.remove(subscription);
  }

  onPublish(subject: string, reply: string | undefined, body: Buffer): void {
    if (this.#broker.isReserved(subject))
      this.#sendLine(`-ERR 'Permissions Violation for Publish to "${subject}"'`);
    else this.#broker.publish(this, subject, reply, body);
  }

  #dropSlowClient(pendingBytes: number): void {
    this.#broker.onSlowClient(this.#name, pendingBytes);
    this.destroy();
  }

  #end(): void {
    this.#ended = true;
    this.#parser.close();
  }

  #sendLine(line: string): void {
    if (this.#ended) return;
    this.#outbox.line(`${line}\r\n`);
    this.#broker.markDirty(this);
  }
}
