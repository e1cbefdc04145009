import { getOrCreate } from "../kernel/collections/get-or-create.ts";

/**
 * Maximum number of subjects in the match cache, which makes a message cost one lookup however many wildcards there are. Every
 * subscription change clears the cache, since changes are rare compared to messages. The limit is needed because reply subjects
 * never repeat.
 */
const MAX_CACHED_SUBJECTS = 4_096;

/** Maximum total number of subscribers in the match cache: 8 MiB, enough for 1,000 nodes that each broadcast to all others. */
const MAX_CACHED_MATCHES = 1_048_576;

/** A node in the tree of wildcard patterns. Its path from the root is a pattern, or the beginning of some. */
interface Branch<S> {
  readonly children: Map<string, Branch<S>>;
  readonly subscribers: Set<S>;
  /** Orders the patterns by when they got their first subscriber. */
  order: number;
}

/** Maps subjects to their subscribers. `*` matches one token, and a final `>` matches one or more. */
export class SubscriberIndex<S> {
  readonly #exact = new Map<string, Set<S>>();
  /** A tree, so that a subject is not compared with every pattern: each node of a cluster has its own. */
  readonly #wildcards = newBranch<S>();
  readonly #cache = new Map<string, readonly S[]>();
  #cachedMatches = 0;
  #lastOrder = 0;

  add(pattern: string, subscriber: S): void {
    this.#clearCache();
    const subscribers = hasWildcard(pattern)
      ? this.#branchOf(pattern).subscribers
      : getOrCreate(this.#exact, pattern, () => new Set<S>());
    subscribers.add(subscriber);
  }

  remove(pattern: string, subscriber: S): void {
    this.#clearCache();
    if (hasWildcard(pattern)) {
      this.#removeWildcard(pattern.split("."), subscriber);
      return;
    }
    const exact = this.#exact.get(pattern);
    exact?.delete(subscriber);
    if (exact?.size === 0) this.#exact.delete(pattern);
  }

  /** Returns every subscriber of the subject, once for each of its patterns that matches. */
  match(subject: string): readonly S[] {
    const cached = this.#cache.get(subject);
    if (cached !== undefined) return cached;
    const found: S[] = [...(this.#exact.get(subject) ?? [])];
    if (this.#wildcards.children.size > 0) {
      // Do not spread into one push: the arguments of a call must fit on the stack.
      for (const { subscribers } of matchingBranches(this.#wildcards, subject.split(".")))
        for (const subscriber of subscribers) found.push(subscriber);
    }
    this.#addToCache(subject, found);
    return found;
  }

  #branchOf(pattern: string): Branch<S> {
    let branch = this.#wildcards;
    for (const token of pattern.split(".")) branch = getOrCreate(branch.children, token, newBranch<S>);
    this.#lastOrder += 1;
    if (branch.subscribers.size === 0) branch.order = this.#lastOrder;
    return branch;
  }

  #removeWildcard(tokens: readonly string[], subscriber: S): void {
    const path: { parent: Branch<S>; token: string; branch: Branch<S> }[] = [];
    let parent = this.#wildcards;
    for (const token of tokens) {
      const branch = parent.children.get(token);
      if (branch === undefined) return;
      path.push({ parent, token, branch });
      parent = branch;
    }
    parent.subscribers.delete(subscriber);
    for (const { parent, token, branch } of path.reverse())
      if (branch.subscribers.size === 0 && branch.children.size === 0) parent.children.delete(token);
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

function newBranch<S>(): Branch<S> {
  return { children: new Map(), subscribers: new Set(), order: 0 };
}

/** Returns the branches whose patterns match the subject, oldest first. */
function matchingBranches<S>(root: Branch<S>, subject: readonly string[]): Branch<S>[] {
  const found: Branch<S>[] = [];
  let level = [root];
  for (const [index, token] of subject.entries()) {
    const next: Branch<S>[] = [];
    for (const { children } of level) {
      const [rest, any, same] = [children.get(">"), children.get("*"), children.get(token)];
      if (rest !== undefined) found.push(rest);
      if (any !== undefined) next.push(any);
      // A subject may contain `*` and `>` as ordinary tokens. No branch must be found twice.
      if (same !== undefined && same !== any && (same !== rest || index < subject.length - 1))
        next.push(same);
    }
    level = next;
  }
  return [...found, ...level].sort((left, right) => left.order - right.order);
}
