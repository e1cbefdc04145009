import type { Logger, Presence, PresenceEvent, PresenceMeta } from "../../../index.ts";
import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import type { Gauges } from "../../../kernel/telemetry/gauges.ts";
import type { Cancel } from "../../../kernel/time/clock.ts";
import { type FeedSubscription, subscribeShared } from "../broadcast/feed.ts";
import { systemClock } from "../clock-and-random.ts";
import type { ChannelLimits } from "../limits/limits.ts";
import type { Frame } from "../protocol/messages.ts";
import { encodeBroadcast } from "../protocol/wire.ts";
import { PresenceTexts } from "./presence-texts.ts";

/** A client that follows the presences of a topic. Its methods must not throw. */
interface Follower {
  /** Gets the payload of `presence_state`: first, and again whenever a diff cannot be sent. */
  state(json: string): void;
  /** Gets a `presence_diff` frame, which all followers share. */
  diff(frame: Frame): void;
}

interface Feed {
  readonly texts: PresenceTexts;
  readonly followers: Set<Follower>;
  /** Ends the watch. */
  readonly stopping: AbortController;
  /** Includes those that have not started. */
  subscriptions: number;
  /** False until the watch has yielded its first state. */
  hasState: boolean;
  /** Resolves when it has, or the watch has ended. */
  readonly loaded: Promise<void>;
}

/**
 * Sends presences to the clients of this node. A topic has one watch, and one table that is built from the watch's events. So the
 * state that a client gets always fits the diffs that follow. A batch changes the table only when it is sent.
 */
export class PresenceFeeds {
  readonly #presence: Presence;
  readonly #logger: Logger;
  readonly #outboundBytes: number;
  readonly #feeds = new Map<string, Feed>();

  constructor(presence: Presence, logger: Logger, { outboundBytes }: Pick<ChannelLimits, "outboundBytes">) {
    this.#presence = presence;
    this.#logger = logger;
    this.#outboundBytes = outboundBytes;
  }

  /** `ready` resolves when the presences are loaded. @throws LimitExceededError if the node allows no more watches */
  subscribe(topic: string, follower: Follower, batchMs = 0): FeedSubscription {
    const feed = this.#feeds.get(topic) ?? this.#open(topic, batchMs);
    return subscribeShared(this.#feeds, topic, feed, {
      ready: feed.hasState ? undefined : feed.loaded,
      start: () => {
        feed.followers.add(follower);
        if (feed.hasState) follower.state(feed.texts.state);
      },
      leave: () => feed.followers.delete(follower),
      close: () => feed.stopping.abort(),
    });
  }

  readGauges(gauges: Gauges): void {
    gauges.releases({ presenceFeeds: this.#feeds.size });
  }

  #open(topic: string, batchMs: number): Feed {
    const stopping = new AbortController();
    const texts = new PresenceTexts((key, error) =>
      this.#logger.warn(
        { topic, key, error },
        "A presence is not valid as JSON and is not shown to clients.",
      ),
    );
    const watch = this.#presence.watch(topic, { signal: stopping.signal });
    let onLoaded = (): void => {};
    const loaded = new Promise<void>((resolve) => {
      onLoaded = resolve;
    });
    const feed: Feed = { texts, followers: new Set(), stopping, subscriptions: 0, hasState: false, loaded };
    const batch = new PresenceBatch(batchMs, (event) => this.#apply(topic, feed, event));
    void (async () => {
      try {
        for await (const event of watch) {
          batch.add(event);
          onLoaded();
        }
      } catch (error) {
        // The node has failed, which closes all connections.
        this.#logger.debug({ topic, error }, "Presences are no longer watched.");
      }
      batch.clear();
      onLoaded();
    })();
    return feed;
  }

  #apply(topic: string, feed: Feed, event: PresenceEvent): void {
    if (event.kind !== "diff") {
      feed.hasState = true;
      feed.texts.reset(event.presences);
      sendState(feed);
      return;
    }
    const json = feed.hasState ? feed.texts.change(event.joins, event.leaves) : undefined;
    if (json === undefined) return;
    const frame = encodeBroadcast(topic, "presence_diff", json);
    // A diff has both the old and the new metas, so the state may fit where it does not. An oversized diff would close every
    // follower's connection, whereas an oversized state fails only this channel.
    if (frame.length > this.#outboundBytes) sendState(feed);
    else for (const follower of feed.followers) follower.diff(frame);
  }
}

function sendState({ followers, texts }: Feed): void {
  for (const follower of followers) follower.state(texts.state);
}

type Side = "joins" | "leaves";

/** Combines a topic's diffs for `presenceBatchMs`, counted from the first one. */
export class PresenceBatch {
  readonly #batchMs: number;
  readonly #send: (event: PresenceEvent) => void;
  /** A join and a leave of one entry cancel out, in either order. So this holds at most the old list and the new one. */
  readonly #changes = new Map<string, readonly [side: Side, key: string, meta: PresenceMeta]>();
  #cancel: Cancel | undefined;

  constructor(batchMs: number, send: (event: PresenceEvent) => void) {
    this.#batchMs = batchMs;
    this.#send = send;
  }

  add(event: PresenceEvent): void {
    if (event.kind !== "diff" || this.#batchMs === 0) {
      // A whole list already includes the collected changes.
      this.clear();
      this.#send(event);
      return;
    }
    this.#cancel ??= systemClock().after(this.#batchMs, () => this.#flush());
    for (const side of ["joins", "leaves"] as const)
      for (const [key, { metas }] of Object.entries(event[side]))
        for (const meta of metas) {
          const id = `${meta.phx_ref} ${key}`;
          if (!this.#changes.delete(id)) this.#changes.set(id, [side, key, meta]);
        }
  }

  clear(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#changes.clear();
  }

  #flush(): void {
    const diff: Record<Side, Map<string, { metas: PresenceMeta[] }>> = {
      joins: new Map(),
      leaves: new Map(),
    };
    for (const [side, key, meta] of this.#changes.values())
      getOrCreate(diff[side], key, (): { metas: PresenceMeta[] } => ({ metas: [] })).metas.push(meta);
    this.clear();
    this.#send({
      kind: "diff",
      joins: Object.fromEntries(diff.joins),
      leaves: Object.fromEntries(diff.leaves),
    });
  }
}
