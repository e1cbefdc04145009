import type { Process } from "../../index.ts";
import { InvalidArgumentError } from "../../kernel/errors.ts";
import { syncResult } from "../../kernel/user-code.ts";
import type { ChannelView } from "./channel-types.ts";
import type { PresenceOption } from "./definitions.ts";
import type { FeedSubscription } from "./feed.ts";
import { isPlainObject, toJson } from "./json.ts";
import { type Validated, validate } from "./schema.ts";

/** One client's presence in a topic, and its view of the others. */
export class ChannelPresence {
  readonly #channel: ChannelView;
  #feed: FeedSubscription | undefined;
  /** Holds the presence. Undefined before the first `track`. */
  #process: Process | undefined;
  /** The metadata with which the client is listed when it joins. */
  #firstMeta: string | undefined;
  #phase: "new" | "joined" | "started" | "left" = "new";

  constructor(channel: ChannelView, json: string | undefined) {
    this.#channel = channel;
    this.#firstMeta = json;
  }

  /** Idempotent. @throws LimitExceededError */
  join(): void {
    if (this.#phase !== "new") return;
    this.#phase = "joined";
    const channel = this.#channel;
    // Tracking comes first, so that the topic's first list has the client itself.
    if (this.#firstMeta !== undefined) this.track(this.#firstMeta);
    this.#firstMeta = undefined;
    this.#feed = channel.owner.withPresenceWatch(() =>
      channel.services.presenceFeeds.subscribe(channel.topic, {
        state: (json) => channel.checkedPush("presence_state", json),
        diff: (frame) => channel.owner.send(frame),
      }),
    );
  }

  /** @throws LimitExceededError */
  track(json: string): void {
    if (this.#phase === "new") this.#firstMeta = json;
    if (this.#phase === "new" || this.#phase === "left") return;
    const { owner, services, topic } = this.#channel;
    const meta: object = JSON.parse(json);
    if (this.#process !== undefined) {
      services.presence.update(this.#process, topic, owner.userId, meta);
      return;
    }
    const process = services.node.spawn();
    try {
      services.presence.track(process, topic, owner.userId, meta);
    } catch (error) {
      process.exit({ kind: "normal" });
      throw error;
    }
    this.#process = process;
    void process.exited.then(({ kind }) => {
      // When the node stops, the server closes all connections.
      if (this.#phase !== "left" && kind !== "shutdown")
        this.#channel.crash(new Error(`The process of a presence exited (${kind}).`));
    });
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
    this.#process?.exit({ kind: "normal" });
  }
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
