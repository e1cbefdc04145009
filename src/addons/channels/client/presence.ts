import { State } from "./state.ts";
import type { Presences } from "./types.ts";

type Diff = { joins: Presences; leaves: Presences };

/** The presence list of a topic. It is empty if the route has no `presence`. */
export class PresenceList extends State<Presences> {
  /** True once the server has sent a list. */
  isTracked = false;
  /** Diffs that arrived before this join's `presence_state`. Undefined after it. */
  #earlyDiffs: Diff[] | undefined;

  joined(): void {
    this.#earlyDiffs = [];
  }

  /** The client may see the topic. An earlier join's list stays stale until the new one arrives. */
  admitted(): void {
    if (!this.isTracked) this.showLive(this.seen.value ?? {});
  }

  /** This join's list has not come, so the route has lost its `presence` in a deploy. */
  overdue(): void {
    if (!this.#earlyDiffs) return;
    this.isTracked = false;
    this.showLive({});
  }

  receive(event: "presence_state" | "presence_diff", payload: object): void {
    if (event === "presence_state") {
      const value = (this.#earlyDiffs ?? []).reduce(applyDiff, payload as Presences);
      this.isTracked = true;
      this.#earlyDiffs = undefined;
      this.showLive(value);
    } else if (this.#earlyDiffs) this.#earlyDiffs.push(payload as Diff);
    else this.showLive(applyDiff(this.seen.value ?? {}, payload as Diff));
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
