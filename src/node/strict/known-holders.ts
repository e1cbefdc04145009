import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import { keyOf, nameOfKey, type ScopedName } from "./key.ts";
import { MAX_CACHED_HOLDERS } from "./limits.ts";
import type { StrictHolder, StrictNameEvent } from "./types.ts";

interface CachedHolder {
  readonly holder: StrictHolder;
  /** When it was last seen, or for a name held on this node, when it was granted. */
  readonly atMs: number;
}

export type HolderChange = Extract<StrictNameEvent, { kind: "registered" | "unregistered" }>;

/**
 * Caches the last known holder of each strict name. Names held on this node stay cached while they are held. Other entries are
 * hints: beyond `MAX_CACHED_HOLDERS`, the oldest is evicted without an event, because its name was not released.
 */
export class KnownHolders {
  readonly #onChange: (scope: string, change: HolderChange) => void;
  readonly #heldHere = new HashTable<string, CachedHolder>();
  readonly #hints = new Map<string, CachedHolder>();

  constructor(onChange: (scope: string, change: HolderChange) => void) {
    this.#onChange = onChange;
  }

  get(key: string): CachedHolder | undefined {
    return this.#heldHere.get(key) ?? this.#hints.get(key);
  }

  /** Returns the known holders of all names in a scope, or of one name. */
  of(scope: string, name: string | undefined): ReadonlyMap<string, StrictHolder> {
    const holders = new Map<string, StrictHolder>();
    if (name !== undefined) {
      const known = this.get(keyOf(scope, name));
      if (known !== undefined) holders.set(name, known.holder);
      return holders;
    }
    for (const table of [this.#heldHere, this.#hints]) {
      for (const [key, { holder }] of table.entries()) {
        const of = nameOfKey(key);
        if (of.scope === scope) holders.set(of.name, holder);
      }
    }
    return holders;
  }

  /** Records the holder of a name, unless a holder with a higher token is already known. */
  record(key: string, holder: StrictHolder, atMs: number, isHeldHere = false): void {
    const before = this.get(key);
    if (before !== undefined && before.holder.token > holder.token) return;
    if (isHeldHere && before?.holder.token === holder.token && this.#heldHere.has(key)) return;
    this.#remove(key);
    (isHeldHere ? this.#heldHere : this.#hints).set(key, { holder, atMs });
    if (before?.holder.token === holder.token) return;
    const of = nameOfKey(key);
    if (before !== undefined) this.#emit(of, "unregistered", before.holder);
    this.#emit(of, "registered", holder);
    evictOldest(this.#hints, MAX_CACHED_HOLDERS);
  }

  /** Records that a name is free. With `token`, removes the cached holder only if it has that token. */
  free(key: string, token?: bigint): void {
    const known = this.get(key);
    if (known === undefined || (token !== undefined && known.holder.token !== token)) return;
    this.#remove(key);
    this.#emit(nameOfKey(key), "unregistered", known.holder);
  }

  #remove(key: string): void {
    this.#heldHere.delete(key);
    this.#hints.delete(key);
  }

  #emit({ name, scope }: ScopedName, kind: HolderChange["kind"], holder: StrictHolder): void {
    this.#onChange(scope, { kind, name, holder });
  }
}
