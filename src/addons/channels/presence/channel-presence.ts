import { isDeepStrictEqual } from "node:util";
import type { Process } from "../../../index.ts";
import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { HELPER } from "../../../kernel/internal-symbols.ts";
import { syncResult } from "../../../kernel/user-code.ts";
import { isPlainObject } from "../../../kernel/validation/unknown-fields.ts";
import { toJson } from "../../web/plain-json.ts";
import type { FeedSubscription } from "../broadcast/feed.ts";
import type { ChannelView } from "../channel/channel-types.ts";
import type { PresenceOption } from "../definitions.ts";
import { type Validated, validate } from "../schema.ts";

/** One client's presence in a topic, and its view of the others. */
export class ChannelPresence {
  readonly #channel: ChannelView;
  #feed: FeedSubscription | undefined;
  /** Holds the presence. Undefined while the client is not listed. */
  #process: Process | undefined;
  /** The JSON of the last `track`. */
  #meta: string | undefined;
  #isHidden = false;
  #phase: "new" | "joined" | "started" | "left" = "new";

  constructor(channel: ChannelView, json: string | undefined) {
    this.#channel = channel;
    this.#meta = json;
  }

  /** Idempotent. @throws LimitExceededError */
  join(): void {
    if (this.#phase !== "new") return;
    this.#phase = "joined";
    // Tracking comes first, so that the topic's first list has the client itself.
    if (this.#meta !== undefined) this.#publish(this.#meta);
    this.#subscribe();
  }

  /**
   * Returns what the join reply must wait for. If the bus routes the topic, the list has to be loaded first, or the client would
   * show an empty room.
   *
   * @throws LimitExceededError
   */
  load(subscribed: Promise<void> | undefined): Promise<void> | undefined {
    if (this.#channel.services.routing !== "bus") return subscribed;
    const { ready } = this.#subscribe();
    return ready === undefined ? subscribed : Promise.all([subscribed, ready]).then(() => undefined);
  }

  /** @throws LimitExceededError */
  track(json: string): void {
    this.#publish(json);
    this.#meta = json;
  }

  /** Takes the client off the list until `renew`. @returns false if it was not listed */
  hide(): boolean {
    if (this.#process === undefined) return false;
    this.#isHidden = true;
    this.#unlist();
    return true;
  }

  /**
   * Applies the difference between the metadata of two runs of `join`, and lists a hidden client again.
   *
   * @throws LimitExceededError
   */
  renew(before: string | undefined, after: string | undefined): void {
    const meta = after === undefined ? this.#meta : mergeMeta(before, after, this.#meta);
    const isChanged = this.#isHidden || meta !== this.#meta;
    this.#isHidden = false;
    if (isChanged && meta !== undefined) this.track(meta);
  }

  /** Starts to send the list, if the client has joined. Idempotent. */
  start(): void {
    if (this.#phase !== "joined") return;
    this.#phase = "started";
    this.#feed?.start();
  }

  /** Idempotent. */
  leave(): void {
    this.#phase = "left";
    this.#feed?.leave();
    this.#unlist();
  }

  /** Idempotent. */
  #subscribe(): FeedSubscription {
    const channel = this.#channel;
    this.#feed ??= channel.owner.withPresenceWatch(() =>
      channel.services.presenceFeeds.subscribe(
        channel.topic,
        {
          state: (json) => channel.checkedPush("presence_state", json),
          diff: (frame) => channel.owner.send(frame),
        },
        channel.definition.presenceBatchMs,
      ),
    );
    return this.#feed;
  }

  #publish(json: string): void {
    if (this.#phase === "new" || this.#phase === "left" || this.#isHidden) return;
    const { owner, services, topic } = this.#channel;
    const meta: object = JSON.parse(json);
    if (this.#process !== undefined) {
      services.presence.update(this.#process, topic, owner.userId, meta);
      return;
    }
    const process = services.node.spawn(undefined, { [HELPER]: true } as object);
    try {
      services.presence.track(process, topic, owner.userId, meta);
    } catch (error) {
      process.exit({ kind: "normal" });
      throw error;
    }
    this.#process = process;
    void process.exited.then(({ kind }) => {
      // When the node stops, the server closes all connections.
      if (this.#process === process && kind !== "shutdown")
        this.#channel.crash(new Error(`The process of a presence exited (${kind}).`));
    });
  }

  #unlist(): void {
    const process = this.#process;
    this.#process = undefined;
    process?.exit({ kind: "normal" });
  }
}

/** Returns `after`, except for the fields that a `track` has changed or removed since `before`. */
function mergeMeta(before: string | undefined, after: string, current: string | undefined): string {
  if (current === undefined || current === before) return after;
  const fieldsOf = (json = "{}") => new Map<string, unknown>(Object.entries(JSON.parse(json)));
  const [old, next, merged] = [fieldsOf(before), fieldsOf(after), fieldsOf(current)];
  for (const name of new Set([...old.keys(), ...next.keys()]))
    if (isDeepStrictEqual(merged.get(name), old.get(name))) merged.set(name, next.get(name));
  return JSON.stringify(Object.fromEntries(merged));
}

/** Returns the JSON of the argument of `track`. @throws InvalidArgumentError, and what the schema throws */
export function encodeMeta(option: PresenceOption, meta: unknown): string {
  if (option === false)
    throw new InvalidArgumentError("presence", false, "true", "track() needs a channel with presence: true.");
  const result = validateMeta(option, meta);
  if ("error" in result) throw result.error;
  if (!isPlainObject(result.value)) throw new InvalidArgumentError("meta", result.value, "a plain object");
  return toJson(result.value, "meta");
}

/** The metadata of a client whose `join` did not call `track`. If the schema needs more, the client is listed from its first `track`. */
export function defaultMeta(option: PresenceOption): string | undefined {
  return option === false || "error" in validateMeta(option, {}) ? undefined : encodeMeta(option, {});
}

function validateMeta(option: Exclude<PresenceOption, false>, meta: unknown): Validated {
  if (option === true) return { value: meta };
  return syncResult("The schema in presence", validate(option, meta, "meta")) as Validated;
}
