import {
  findLinearizabilityViolation,
  type TimedRegistryOperation,
} from "../../../tools/sim/checking/linearizability-checker.ts";
import type { Note, Span } from "../worker/fenced-resource-client.ts";

/** A granted registration, as reported by the process that requested it. */
interface Holding {
  readonly token: number;
  readonly pid: string;
  readonly beganMs: number;
  readonly endedMs: number;
}

/** The period in which a fencing token's lease was observed to be held. */
interface Seen {
  /** The lease was held at this time or earlier. */
  firstMs: number;
  /** The lease was held at this time or later. */
  lastMs: number;
  lastBy: "isHeld" | "signal";
}

interface Asked {
  readonly pid: string;
  readonly beganMs: number;
}

/** The history that processes reported for one name. */
class NameRecord {
  readonly holdings: Holding[] = [];
  readonly seen = new Map<number, Seen>();
  readonly releases = new Map<number, { readonly beganMs: number; endedMs: number }>();
  readonly problems: string[] = [];
  /** Pending requests, by client and request id. Any that remain at the end belong to killed processes. */
  readonly #asked = new Map<string, Asked>();
  /** Failed requests that may have held the name briefly, because a majority granted it but the replies came too late. */
  readonly #unsure: Asked[] = [];
  readonly #taken: { readonly by: string; readonly beganMs: number; readonly endedMs: number }[] = [];
  readonly #lookups: (({ readonly kind: "free" } & Span) | (Extract<Note, { kind: "found" }> & Span))[] = [];

  add(client: number, note: Note): void {
    switch (note.kind) {
      case "asks":
        this.#asked.set(`${client} ${note.id}`, { pid: note.pid, beganMs: note.atMs });
        return;
      case "granted": {
        const asked = this.#answered(client, note.id);
        if (asked !== undefined) this.holdings.push({ ...asked, token: note.token, endedMs: note.atMs });
        return;
      }
      case "taken": {
        const asked = this.#answered(client, note.id);
        if (asked === undefined) return;
        this.#taken.push({ by: note.by, beganMs: asked.beganMs, endedMs: note.atMs });
        this.#unsure.push(asked);
        return;
      }
      case "failed": {
        const asked = this.#answered(client, note.id);
        if (asked !== undefined) this.#unsure.push(asked);
        return;
      }
      case "found":
      case "free":
        this.#lookups.push(note);
        return;
      case "held":
        this.#held(note);
        return;
      case "releases":
        this.releases.set(note.token, { beganMs: note.atMs, endedMs: Number.POSITIVE_INFINITY });
        return;
      case "released": {
        const release = this.releases.get(note.token);
        if (release !== undefined) release.endedMs = note.atMs;
        return;
      }
      case "aborted":
        if (note.isHeld) this.problems.push(`the signal of ${note.token} was aborted while it was held`);
        return;
      case "refused":
        if (note.isHeld) this.problems.push(`${note.token} was refused while it was held`);
    }
  }

  /** Returns the granted registrations, sorted by fencing token. */
  inOrder(): readonly Holding[] {
    return [...this.holdings].sort((left, right) => left.token - right.token);
  }

  /**
   * Reports violations of mutual exclusion: a token granted twice, or a lease still held after one with a higher token
   * was.
   */
  *overlaps(): Iterable<string> {
    let before: { readonly token: number; readonly seen: Seen } | undefined;
    let lastToken = 0;
    for (const { token } of this.inOrder()) {
      if (token === lastToken) yield `${token} was granted twice`;
      lastToken = token;
      const seen = this.seen.get(token);
      if (seen === undefined) continue;
      if (before !== undefined && before.seen.lastMs > seen.firstMs) {
        const overMs = (before.seen.lastMs - seen.firstMs).toFixed(1);
        yield `${before.token} was held (${before.seen.lastBy}) ${overMs} ms after ${token} was`;
      }
      if (before === undefined || seen.lastMs > before.seen.lastMs) before = { token, seen };
    }
  }

  /** @returns a description of the violation if the history is not linearizable */
  unexplained(): string | undefined {
    const unexplained = findLinearizabilityViolation(this.#history());
    if (unexplained === undefined) return undefined;
    const last = unexplained.longestValidOrder.slice(-4).map(written);
    return `after ${last.join(", ")}, none of ${unexplained.unorderableOperations.map(written).join(", ")} fits`;
  }

  #answered(client: number, id: number): Asked | undefined {
    const key = `${client} ${id}`;
    const asked = this.#asked.get(key);
    this.#asked.delete(key);
    return asked;
  }

  #held({ by, fromMs, toMs, token }: Extract<Note, { kind: "held" }>): void {
    const seen = this.seen.get(token) ?? { firstMs: toMs, lastMs: fromMs, lastBy: by };
    this.seen.set(token, seen);
    seen.firstMs = Math.min(seen.firstMs, toMs);
    if (fromMs <= seen.lastMs) return;
    seen.lastMs = fromMs;
    seen.lastBy = by;
  }

  #history(): readonly TimedRegistryOperation[] {
    const operations: TimedRegistryOperation[] = [];
    for (const { beganMs, endedMs, token } of this.holdings) {
      operations.push({ kind: "registered", token, beganMs, endedMs });
      const release = this.releases.get(token);
      // Without a reported release, the lease may have ended at any time after it was last seen held.
      const openMs = this.seen.get(token)?.lastMs ?? beganMs;
      operations.push({
        ...{ kind: "released", token, beganMs: release?.beganMs ?? openMs },
        endedMs: release?.endedMs ?? Number.POSITIVE_INFINITY,
      });
    }
    const attempts = new Attempts(this.holdings, [...this.#unsure, ...this.#asked.values()]);
    for (const lookup of this.#lookups) {
      const span = { beganMs: lookup.fromMs, endedMs: lookup.toMs };
      if (lookup.kind === "free") operations.push({ kind: "free", ...span });
      else operations.push({ kind: "found", token: attempts.found(lookup), ...span });
    }
    for (const { by, ...span } of this.#taken) {
      operations.push({ kind: "taken", tokens: attempts.refusedFor(by, span), ...span });
    }
    return [...operations, ...attempts.operations];
  }
}

/** A placeholder for the unknown fencing token of an attempt that held the name briefly. */
const UNKNOWN = 0;

/**
 * Registration attempts that other nodes observed, although they failed, were refused, or their process was killed. A
 * successful registration may also have had an earlier attempt that a majority granted and that was then rolled back.
 */
class Attempts {
  /** History entries for attempts that may have held the name briefly. */
  readonly operations: TimedRegistryOperation[] = [];
  readonly #granted: ReadonlyMap<string, Holding>;
  readonly #unsure: ReadonlyMap<string, Asked>;
  readonly #tokens = new Set<number>();
  /** The tokens, by pid, that lookups returned but that were never reported as granted. */
  readonly #found = new Map<string, number[]>();

  constructor(granted: readonly Holding[], unsure: readonly Asked[]) {
    this.#granted = new Map(granted.map((holding) => [holding.pid, holding]));
    this.#unsure = new Map(unsure.map((asked) => [asked.pid, asked]));
    for (const { token } of granted) this.#tokens.add(token);
  }

  /**
   * @returns the token that the history must contain. If the pid never requested the name, no operation is added and
   * the check fails
   */
  found({ pid, token }: Extract<Note, { kind: "found" }>): number {
    if (this.#tokens.has(token)) return token;
    this.#attempted(pid, token);
    this.#found.set(pid, [...(this.#found.get(pid) ?? []), token]);
    return token;
  }

  /**
   * Returns the tokens that could explain a refusal, which names the holder's pid but not its token. Other nodes can
   * read a grant from the log long before the holder learns of it. The refusal may also stem from an attempt with an
   * unknown token.
   */
  refusedFor(pid: string, { beganMs, endedMs }: { beganMs: number; endedMs: number }): readonly number[] {
    const granted = this.#granted.get(pid);
    if (granted !== undefined && granted.endedMs <= beganMs) return [granted.token];
    const asked = granted ?? this.#unsure.get(pid);
    const isPossible = asked !== undefined && asked.beganMs <= endedMs;
    const known = granted === undefined ? [] : [granted.token];
    return [...known, ...(this.#found.get(pid) ?? []), ...(isPossible ? [UNKNOWN] : [])];
  }

  #attempted(pid: string, token: number): void {
    const asked = this.#granted.get(pid) ?? this.#unsure.get(pid);
    if (asked === undefined) return;
    this.#tokens.add(token);
    const open = { token, beganMs: asked.beganMs, endedMs: Number.POSITIVE_INFINITY };
    this.operations.push({ kind: "registered", ...open }, { kind: "released", ...open });
  }
}

/** The history of name operations that the processes of all nodes reported. All times come from one clock. */
export class NameHistory {
  readonly #names = new Map<string, NameRecord>();

  add(name: string, client: number, note: Note): void {
    const record = this.#names.get(name) ?? new NameRecord();
    this.#names.set(name, record);
    record.add(client, note);
  }

  /** The number of granted registrations. */
  get acquisitions(): number {
    return this.#sum((record) => record.holdings.length);
  }

  /** The number of registrations whose previous holder was killed or lost the name, instead of releasing it. */
  get takeovers(): number {
    return this.#sum((record) => {
      const inOrder = record.inOrder();
      return inOrder.filter(({ token }, index) => {
        const next = inOrder[index + 1];
        return next !== undefined && !record.releases.has(token);
      }).length;
    });
  }

  /** Yields every safety violation in the recorded history. */
  *violations(): Iterable<string> {
    for (const [name, record] of this.#names) {
      for (const problem of record.problems) yield `${name}: ${problem}`;
      for (const overlap of record.overlaps()) yield `${name}: ${overlap}`;
      const unexplained = record.unexplained();
      if (unexplained !== undefined) yield `${name}: ${unexplained}`;
    }
  }

  #sum(count: (record: NameRecord) => number): number {
    return [...this.#names.values()].reduce((sum, record) => sum + count(record), 0);
  }
}

function written(operation: TimedRegistryOperation): string {
  const token = "token" in operation ? ` ${operation.token}` : "";
  const tokens = "tokens" in operation ? ` ${operation.tokens?.join(" or ")}` : "";
  return `${operation.kind}${token}${tokens} (${operation.beganMs.toFixed(1)} to ${operation.endedMs.toFixed(1)})`;
}
