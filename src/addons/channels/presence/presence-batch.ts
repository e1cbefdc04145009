import type { PresenceEvent, PresenceMeta } from "../../../index.ts";
import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import type { Cancel } from "../../../kernel/time/clock.ts";
import { systemClock } from "../clock-and-random.ts";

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
