import type { Logger } from "../../../index.ts";
import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import type { Gauges } from "../../../kernel/telemetry/gauges.ts";
import { isPlainObject, isRecord } from "../../../kernel/validation/unknown-fields.ts";
import { toJson } from "../../web/plain-json.ts";
import type { RoomTraffic } from "../../web/room-traffic.ts";
import type { ChannelDefinition } from "../definitions.ts";
import type { History } from "../history/history.ts";
import { checkFrameSize } from "../protocol/wire.ts";
import { andThen, validate } from "../schema.ts";
import type { Counts } from "../stats.ts";
import type { Receiver, Topics } from "./topics.ts";

interface EmitterParts {
  readonly limits: { readonly outboundBytes: number };
  readonly logger: Logger;
  readonly counts: Counts;
  readonly traffic: RoomTraffic;
  readonly topics: Topics;
  history(): History;
}

/** A topic and the channel that it belongs to. */
export interface Target {
  readonly topic: string;
  readonly definition: ChannelDefinition;
}

/** The client that a broadcast skips: its connection, and its name in histories. */
interface Sender {
  readonly receiver: Receiver;
  readonly id: string;
}

interface Failure {
  readonly topic: string;
  readonly event?: string;
  readonly error: unknown;
}

type Deliver = (json: string) => Promise<void> | void;

const SENT = Promise.resolve();

/**
 * Validates and sends the application's pushes and broadcasts. Its promises need no handler: a failure is logged, and never becomes
 * an unhandled rejection.
 */
export class PushSender {
  readonly #parts: EmitterParts;
  /** By topic, the last event that waits for an asynchronous schema. Later events queue behind it, to keep their order. */
  readonly #tails = new Map<string, Promise<unknown>>();
  readonly #ownErrors = new WeakSet<object>();

  constructor(parts: EmitterParts) {
    this.#parts = parts;
  }

  broadcast(target: Target, event: string, payload: unknown, sender?: Sender): Promise<void> {
    const { definition, topic } = target;
    return this.emit(target, event, payload, (json) => {
      if (!definition.history) return this.#parts.topics.broadcast(topic, event, json, sender?.receiver);
      return this.#parts.history().append(topic, event, json, sender?.id);
    });
  }

  emit(target: Target, event: string, payload: unknown, deliver: Deliver): Promise<void> {
    const { topic } = target;
    let sent: Promise<void> | void;
    try {
      const json = this.#encode(target, event, payload);
      const isNext = typeof json === "string" && !this.#tails.has(topic);
      sent = isNext ? deliver(json) : this.#enqueue(topic, json, deliver);
      this.#parts.traffic.countMessage(topic);
    } catch (error) {
      sent = Promise.reject(error);
    }
    if (sent === undefined) return SENT;
    sent.catch((error: unknown) => this.reportOwn({ topic, event, error }, "Cannot send an event."));
    return sent;
  }

  /** Logs and counts a failure on the server, unless `reportOwn` has done so. */
  report(failure: Failure, message: string): void {
    if (this.isOwn(failure.error)) return;
    this.#parts.counts.errors += 1;
    this.#parts.logger.error(failure, message);
  }

  /** Reports an error of `push`, `broadcast` or `track`, and remembers it in case a handler passes it on. */
  reportOwn(failure: Failure, message: string): void {
    this.report(failure, message);
    if (isRecord(failure.error)) this.#ownErrors.add(failure.error);
  }

  /** True for an error that was given to `reportOwn`. Whatever its code is, it is not for the client. */
  isOwn(error: unknown): boolean {
    return isRecord(error) && this.#ownErrors.has(error);
  }

  /** Resolves when no event waits for its schema any more. */
  async validated(): Promise<void> {
    await Promise.all(this.#tails.values());
  }

  readGauges(gauges: Gauges): void {
    gauges.releases({ validatingTopics: this.#tails.size });
  }

  #enqueue(topic: string, json: string | Promise<string>, deliver: Deliver): Promise<void> {
    const turn = Promise.allSettled([this.#tails.get(topic), json]).then(() => json);
    const sent = turn.then(deliver);
    // The next event waits until this one is handed over, not until it is saved.
    const release = (): void => {
      if (this.#tails.get(topic) === tail) this.#tails.delete(topic);
    };
    const tail = turn.then(release, release);
    this.#tails.set(topic, tail);
    return sent;
  }

  #encode({ definition, topic }: Target, event: string, payload: unknown): string | Promise<string> {
    const schema = definition.emits.get(event);
    if (schema === undefined) {
      const known = [...definition.emits.keys()].join(", ") || "there is none";
      throw new InvalidArgumentError("event", event, `an event in emits (${known})`);
    }
    return andThen(validate(schema, payload, "payload"), (result) => {
      if ("error" in result) throw result.error;
      const { value } = result;
      const json = toJson(value, "payload");
      if (!isRecord(value)) throw new InvalidArgumentError("payload", value, "an object");
      if (definition.history && (!isPlainObject(value) || value["_cursor"] !== undefined))
        throw new InvalidArgumentError(
          "payload",
          value,
          "an object without _cursor, and not an array, because the channel has history",
        );
      checkFrameSize({ kind: "push", joinRef: null, topic, event, json }, this.#parts.limits.outboundBytes);
      return json;
    });
  }
}
