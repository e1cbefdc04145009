import type { Connection } from "./connection.ts";
import { Listeners } from "./listeners.ts";
import { Requests } from "./requests.ts";
import { Topic } from "./topic.ts";
import type { Presences } from "./types.ts";

type Diff = { joins: Presences; leaves: Presences };

/** The topic of a `channel` route: events, the history cursor and the presence list. */
export class RoomTopic extends Topic<Presences> {
  readonly handle = {
    ...this.store,
    on: (event: string, listener: (payload: object) => void) => {
      const listeners = this.#listeners.get(event) ?? new Listeners();
      this.#listeners.set(event, listeners);
      return this.listen(listeners, listener);
    },
    push: (event: string, input: unknown = {}) => this.request(event, input),
  };
  readonly #listeners = new Map<string, Listeners<object>>();
  #cursor: unknown;
  /** True if a history message arrived while the topic had no users. The cursor stays before that message. */
  #hasSkipped = false;
  #hasPresence = false;
  /** Diffs that arrived before this join's `presence_state`. Undefined after it. */
  #earlyDiffs: Diff[] | undefined;

  constructor(connection: Connection, name: string) {
    super(connection, name, new Requests(false));
  }

  protected joinParams(): object {
    return this.#cursor === undefined ? {} : { since: this.#cursor };
  }

  protected joined(): void {
    this.#hasSkipped = false;
    this.#earlyDiffs = [];
    // An earlier join's presence list stays stale until the new one arrives.
    if (!this.#hasPresence) this.show({ status: "live", value: this.seen.value ?? {} });
  }

  protected message(event: string, body: Record<string, unknown>): void {
    if (event === "presence_state" || event === "presence_diff") {
      this.#presence(event, body);
      return;
    }
    const { _cursor: cursor, ...payload } = body;
    if (cursor !== undefined) {
      this.#hasSkipped ||= this.users === 0;
      if (this.#hasSkipped) return;
      this.#cursor = cursor;
    }
    this.#listeners.get(event)?.emit(payload, () => !this.connection.isClosed);
  }

  protected override resumed(): void {
    if (this.#hasSkipped) this.join();
  }

  /** The next user starts with a `reset`, like the first. */
  protected override left(): void {
    this.#cursor = undefined;
  }

  #presence(event: string, payload: object): void {
    if (event === "presence_state") {
      const value = (this.#earlyDiffs ?? []).reduce(applyDiff, payload as Presences);
      this.#hasPresence = true;
      this.#earlyDiffs = undefined;
      this.show({ status: "live", value });
    } else if (this.#earlyDiffs !== undefined) this.#earlyDiffs.push(payload as Diff);
    else this.show({ status: "live", value: applyDiff(this.seen.value ?? {}, payload as Diff) });
  }
}

/** Like `Presence.syncDiff` of `phoenix`, but it changes no entry that the application may still hold. */
function applyDiff(presences: Presences, { joins, leaves }: Diff): Presences {
  const entries = new Map(Object.entries(presences));
  for (const changes of [joins, leaves])
    for (const [id, changed] of Object.entries(changes)) {
      const refs = new Set(changed.metas.map((meta) => meta.phx_ref));
      const kept = entries.get(id)?.metas.filter((meta) => !refs.has(meta.phx_ref)) ?? [];
      const metas = changes === joins ? [...kept, ...changed.metas] : kept;
      if (metas.length > 0) entries.set(id, { metas });
      else entries.delete(id);
    }
  return Object.fromEntries(entries);
}
