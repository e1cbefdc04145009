/**
 * Maximum number of subjects in the match cache, which makes a message cost one lookup however many wildcards there are. Every
 * subscription change clears the cache, since changes are rare compared to messages. The limit is needed because reply subjects
 * never repeat.
 */
const MAX_CACHED_SUBJECTS = 4_096;

/** Maximum total number of subscribers in the match cache: 8 MiB, enough for 1,000 nodes that each broadcast to all others. */
const MAX_CACHED_MATCHES = 1_048_576;

interface Wildcard<S> {
  readonly tokens: readonly string[];
  readonly subscribers: Set<S>;
}

/** Maps subjects to their subscribers. `*` matches one token, and a final `>` matches one or more. */
export class SubscriberIndex<S> {
  readonly #exact = new Map<string, Set<S>>();
  readonly #wildcards = new Map<string, Wildcard<S>>();
  readonly #cache = new Map<string, readonly S[]>();
  #cachedMatches = 0;

  add(pattern: string, subscriber: S): void {
    this.#clearCache();
    if (hasWildcard(pattern)) {
      const wildcard = this.#wildcards.get(pattern) ?? {
        tokens: pattern.split("."),
        subscribers: new Set<S>(),
      };
      wildcard.subscribers.add(subscriber);
      this.#wildcards.set(pattern, wildcard);
      return;
    }
    const subscribers = this.#exact.get(pattern) ?? new Set<S>();
    subscribers.add(subscriber);
    this.#exact.set(pattern, subscribers);
  }

  remove(pattern: string, subscriber: S): void {
    this.#clearCache();
    const exact = this.#exact.get(pattern);
    if (exact?.delete(subscriber) && exact.size === 0) this.#exact.delete(pattern);
    const wildcard = this.#wildcards.get(pattern);
    if (wildcard?.subscribers.delete(subscriber) && wildcard.subscribers.size === 0)
      this.#wildcards.delete(pattern);
  }

  get size(): number {
    let count = 0;
    for (const subscribers of this.#exact.values()) count += subscribers.size;
    for (const { subscribers } of this.#wildcards.values()) count += subscribers.size;
    return count;
  }

  /** Returns every subscriber of the subject, once for each of its patterns that matches. */
  match(subject: string): readonly S[] {
    const cached = this.#cache.get(subject);
    if (cached !== undefined) return cached;
    const found: S[] = [...(this.#exact.get(subject) ?? [])];
    if (this.#wildcards.size > 0) {
      const tokens = subject.split(".");
      for (const wildcard of this.#wildcards.values()) {
        if (!matches(wildcard.tokens, tokens)) continue;
        // Do not spread into one push: the arguments of a call must fit on the stack.
        for (const subscriber of wildcard.subscribers) found.push(subscriber);
      }
    }
    this.#addToCache(subject, found);
    return found;
  }

  #addToCache(subject: string, found: readonly S[]): void {
    if (found.length > MAX_CACHED_MATCHES) return;
    const isFull = this.#cache.size >= MAX_CACHED_SUBJECTS;
    if (isFull || this.#cachedMatches + found.length > MAX_CACHED_MATCHES) this.#clearCache();
    this.#cache.set(subject, found);
    this.#cachedMatches += found.length;
  }

  #clearCache(): void {
    this.#cache.clear();
    this.#cachedMatches = 0;
  }
}

function hasWildcard(pattern: string): boolean {
  if (!pattern.includes("*") && !pattern.includes(">")) return false;
  return pattern
    .split(".")
    .some((token, index, all) => token === "*" || (token === ">" && index === all.length - 1));
}

function matches(pattern: readonly string[], subject: readonly string[]): boolean {
  for (let index = 0; index < pattern.length; index += 1) {
    const wanted = pattern[index];
    if (wanted === ">" && index === pattern.length - 1) return subject.length > index;
    if (index >= subject.length || (wanted !== "*" && wanted !== subject[index])) return false;
  }
  return pattern.length === subject.length;
}
