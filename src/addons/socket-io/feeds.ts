import { getOrCreate } from "../../kernel/get-or-create.ts";
import { hashText } from "../../kernel/hash.ts";
import { decode, encode } from "./codec.ts";
import { type Entry, type Key, keysOf, type Member } from "./journal.ts";
import { sizeOf, type Target } from "./router.ts";

/** In an undeclared feed, equal emits of two servers are the same item if they are at most this far apart. */
const MAX_SKEW_MS = 5_000;
/** How long a server may take to emit an item when nothing shows that it is behind. */
const USUAL_SKEW_MS = 1_000;
/** How much of each feed is kept, and sent with a session. */
const KEEP = { ms: 2 * MAX_SKEW_MS, items: 500 } as const;
/** A declared feed is kept until it has been quiet for this long. All servers then count as having caught up. */
const QUIET_MS = 60_000;
/** How many consecutive items must agree to show where two feeds overlap. */
const OVERLAP_ITEMS = 32;

type Mark = readonly [hash: number, atMs: number];

interface Item {
  readonly id: number;
  readonly line: string;
  readonly mark: Mark;
  /** Shared by the sessions that have missed it. */
  entry?: Entry;
}

/** Sessions that are ahead of this server, and the items that they have got from another one. */
interface Lead {
  readonly sids: Set<string>;
  readonly marks: Mark[];
}

/** The recent `io.local` emits with one target and event name. */
interface Feed {
  readonly key: string;
  readonly target: Target;
  readonly event: string;
  /** Its event is in `sharedFeeds`. */
  readonly isDeclared: boolean;
  readonly items: Item[];
  leads: Lead[];
}

/** The last items of the old server's feeds, for each session the indexes of its feeds, and the events that lack no feed. */
export type FeedTails = readonly [tails: [key: string, Mark[]][], indexes: number[][], complete?: string[]];

/** A session has this server's local emits up to `lastId`, except the `missed` ones. */
type Alignment = { readonly lastId: number; readonly missed: Item[] };

/**
 * Servers often pass on one feed with `io.local`, each at its own pace. Its items have no common id, so they are matched by content
 * when a session moves. The session gets those that only its new server has emitted so far, and later skips those that it has had.
 * A declared feed must match exactly. Any other may be one server's own, so it never prevents a move.
 */
export class LocalFeeds {
  bytes = 0;
  readonly #maxBytes: number;
  readonly #feeds = new Map<string, Feed>();
  readonly #byRoom = new Map<Key, Set<Feed>>();
  /** For each declared event, until when a feed is missing that was evicted to save memory. */
  readonly #incompleteUntilMs: Map<string, number>;
  readonly #sids: Pick<ReadonlySet<string>, "has">;

  /** @param sids this server's sessions */
  constructor(maxBytes: number, declared: readonly string[], sids: Pick<ReadonlySet<string>, "has">) {
    this.#maxBytes = maxBytes;
    this.#incompleteUntilMs = new Map(declared.map((event) => [event, -Infinity]));
    this.#sids = sids;
  }

  /** Returns the sockets that have had this item from another server. */
  record(target: Target, event: unknown, id: number, line: string, nowMs: number): Set<string> | undefined {
    const { isDeclared, items, leads } = this.#feed(encode(["part", 0, [target, event]]));
    // The first number is the emit's id.
    const mark: Mark = [hashText(line.replace(/\d+/, "")), nowMs];
    this.bytes += sizeOf(line);
    if (items.push({ id, line, mark }) > KEEP.items) this.bytes -= sizeOf(items.shift()?.line ?? "");
    const skipped = leads.flatMap((lead) => (consume(lead, mark, isDeclared) ? [...lead.sids] : []));
    if (this.bytes > this.#maxBytes)
      for (let ms = QUIET_MS; this.bytes > this.#maxBytes / 2; ms /= 2) this.evict(nowMs, ms);
    return skipped.length > 0 ? new Set(skipped) : undefined;
  }

  evict(nowMs: number, maxAgeMs = Infinity): void {
    const isRecent = ({ marks }: Lead): boolean => marks.some(([, atMs]) => atMs > nowMs - MAX_SKEW_MS);
    const isNeeded = ({ marks, sids }: Lead): boolean =>
      marks.length > 0 && [...sids].some((sid) => this.#sids.has(sid));
    for (const feed of this.#feeds.values()) {
      const { event, isDeclared, items, key, target } = feed;
      const quietAtMs = (items.at(-1)?.mark[1] ?? -Infinity) + QUIET_MS;
      const keepMs = isDeclared && nowMs < quietAtMs ? maxAgeMs : Math.min(maxAgeMs, KEEP.ms);
      while (items[0] !== undefined && items[0].mark[1] <= nowMs - keepMs)
        this.bytes -= sizeOf(items.shift()?.line ?? "");
      if (items.length === 0 && quietAtMs > (this.#incompleteUntilMs.get(event) ?? Infinity))
        this.#incompleteUntilMs.set(event, quietAtMs);
      if (feed.leads.length > 0) feed.leads = feed.leads.filter(isDeclared ? isNeeded : isRecent);
      if (items.length + feed.leads.length > 0) continue;
      this.#feeds.delete(key);
      for (const room of keysOf(target))
        if (this.#byRoom.get(room)?.delete(feed) && this.#byRoom.get(room)?.size === 0)
          this.#byRoom.delete(room);
    }
  }

  /** For sessions that leave this server. */
  tailsOf(sessions: readonly (Member | undefined)[], nowMs: number): FeedTails {
    const tails: FeedTails[0] = [];
    const indexes = new Map<Feed | Lead, number>();
    const indexOf = (feed: Feed, { sid }: Member): number => {
      const lead = feed.leads.findLast(({ sids }) => sids.delete(sid));
      const marks = (): Mark[] => [...feed.items.map(({ mark }) => mark), ...(lead?.marks ?? [])];
      return getOrCreate(indexes, lead ?? feed, () => tails.push([feed.key, marks()]) - 1);
    };
    return [
      tails,
      sessions.map((each) => (each ? this.#feedsOf(each).map((feed) => indexOf(feed, each)) : [])),
      this.#completeEvents(nowMs),
    ];
  }

  /**
   * For sessions that arrive. The function returns undefined if it cannot tell which items of a declared feed a session has had.
   *
   * @param received undefined from a server of 0.2.0
   * @param sinceId the journal has their local emits after this id
   */
  aligner(received: FeedTails | undefined, toLocalMs: number, sinceId: number, nowMs: number) {
    const [sent = [], indexes = [], complete = []] = received ?? [];
    const comparable = this.#completeEvents(nowMs).filter((event) => complete.includes(event));
    const tails = sent.map(([key, marks]) => {
      return [this.#feed(key), marks.map(([hash, atMs]): Mark => [hash, atMs + toLocalMs])] as const;
    });
    const results = new Map<Feed | Mark[], ReturnType<typeof alignExactly>>();
    return (session: Member, index: number): Alignment | undefined => {
      if (comparable.length < this.#incompleteUntilMs.size) return undefined;
      const own = new Map(indexes[index]?.map((at) => tails[at] as (typeof tails)[number]));
      let lastId = sinceId;
      const missed: Item[] = [];
      for (const feed of this.#feedsOf(session)) {
        const theirs = own.get(feed);
        const result = getOrCreate(results, theirs ?? feed, () =>
          feed.isDeclared
            ? alignExactly(feed, theirs ?? [])
            : alignByGuess(feed, theirs ?? [], sinceId, nowMs),
        );
        if (result === undefined) return undefined;
        const joinedAtMs = Math.min(...keysOf(feed.target).map((to) => session.rooms.get(to)?.atMs ?? nowMs));
        missed.push(
          ...result.missed.filter(({ mark }) => feed.isDeclared || mark[1] > joinedAtMs - USUAL_SKEW_MS),
        );
        result.lead.sids.add(session.sid);
        lastId = Math.max(lastId, result.lastId);
      }
      return { lastId, missed: missed.filter(({ id }) => id <= lastId).sort((a, b) => a.id - b.id) };
    };
  }

  #completeEvents(nowMs: number): string[] {
    return [...this.#incompleteUntilMs].flatMap(([event, untilMs]) => (untilMs <= nowMs ? event : []));
  }

  #feed(key: string): Feed {
    return getOrCreate(this.#feeds, key, () => {
      const [, , [target, event]] = decode<[string, number, [Target, string]]>(key);
      const feed = {
        key,
        target,
        event,
        isDeclared: this.#incompleteUntilMs.has(event),
        items: [],
        leads: [],
      };
      for (const room of keysOf(target)) getOrCreate(this.#byRoom, room, () => new Set()).add(feed);
      return feed;
    });
  }

  #feedsOf({ namespace, rooms }: Member): Feed[] {
    const feeds = new Set([...rooms.keys()].flatMap((room) => [...(this.#byRoom.get(room) ?? [])]));
    return [...feeds].filter(
      ({ target }) => target[0] === namespace && !target[2].some((to) => rooms.has(to)),
    );
  }
}

/**
 * Compares the feed with the old server's items, and gives it a lead with those that it lacks. Returns undefined unless both lists are
 * overlapping parts of one sequence without repeats.
 */
function alignExactly({ items, leads }: Feed, theirs: Mark[]) {
  const [old, own] = [theirs.map(([hash]) => hash), items.map(({ mark }) => mark[0])];
  const theirStart = Math.max(0, old.indexOf(own[0] as number));
  const ownStart = Math.max(0, own.indexOf(old[0] as number));
  const overlap = Math.min(old.length - theirStart, own.length - ownStart);
  const all = [...old, ...own];
  if ((overlap === 0 && all.length > 0) || new Set(all).size !== all.length - overlap) return undefined;
  for (let step = 0; step < overlap; step += 1)
    if (old[theirStart + step] !== own[ownStart + step]) return undefined;
  const lead: Lead = { sids: new Set(), marks: theirs.slice(theirStart + overlap) };
  if (lead.marks.length > 0) leads.push(lead);
  return { lead, lastId: items[ownStart + overlap - 1]?.id ?? 0, missed: items.slice(ownStart + overlap) };
}

/** Like `alignExactly`, but pairs repeated items by time, and takes lists without a common item as unrelated. */
function alignByGuess(feed: Feed, theirs: Mark[], sinceId: number, nowMs: number) {
  const marks = feed.items.map(({ mark }) => mark);
  const [theirStart, ownStart] = overlapOf(theirs, marks, nowMs);
  const lead: Lead = { sids: new Set(), marks: theirs.slice(theirStart) };
  const items = feed.items.slice(ownStart);
  const common = new Set(items.filter(({ mark }) => consume(lead, mark)));
  const [[first], last] = [common, [...common].at(-1)];
  // An item that the old server has long passed over is not meant for its clients.
  const isDue = ({ id, mark }: Item): boolean =>
    id > sinceId || (id > (first?.id ?? Infinity) && mark[1] > (last?.mark[1] ?? 0) - USUAL_SKEW_MS);
  if (lead.marks.length > 0) feed.leads.push(lead);
  // A full list may have lost its start, and so items that the client has had.
  const candidates = theirs.length < KEEP.items ? feed.items : items;
  return {
    lead,
    lastId: last?.id ?? 0,
    missed: candidates.filter((item) => !common.has(item) && isDue(item)),
  };
}

/** The indexes from which both lists have the same items. If equal items allow several, it takes those that are closest in time. */
function overlapOf(theirs: readonly Mark[], own: readonly Mark[], nowMs: number): [number, number] {
  const gapAt = (their: number, mine: number): number => {
    for (let step = 0; step < OVERLAP_ITEMS; step += 1) {
      const [a, b] = [theirs[their + step], own[mine + step]];
      if (a === undefined || b === undefined) break;
      if (a[0] !== b[0]) return Infinity;
    }
    return Math.abs((theirs[their]?.[1] ?? Infinity) - (own[mine]?.[1] ?? 0));
  };
  const isWhole = (marks: readonly Mark[]): boolean =>
    marks.length < KEEP.items && (marks[0]?.[1] ?? 0) > nowMs - KEEP.ms + USUAL_SKEW_MS;
  let best: [number, number] = [0, 0];
  if (isWhole(theirs) && isWhole(own) && gapAt(0, 0) < USUAL_SKEW_MS) return best;
  let leastMs = MAX_SKEW_MS;
  for (let shift = 1 - own.length; shift < theirs.length; shift += 1) {
    const starts: [number, number] = [Math.max(0, shift), Math.max(0, -shift)];
    const gapMs = gapAt(...starts);
    if (gapMs < leastMs) [best, leastMs] = [starts, gapMs];
  }
  return best;
}

/** Returns true if the lead has this item. Otherwise this server is no longer behind, unless it has a few items in another order. */
function consume(lead: Lead, [hash, atMs]: Mark, isDeclared = false): boolean {
  const skewMs = isDeclared ? Infinity : MAX_SKEW_MS;
  const index = lead.marks.findIndex((mark) => mark[0] === hash && Math.abs(mark[1] - atMs) <= skewMs);
  if (index >= 0) lead.marks.splice(index, 1);
  else if (!isDeclared) while ((lead.marks[0]?.[1] ?? Infinity) < atMs - USUAL_SKEW_MS) lead.marks.shift();
  return index >= 0;
}
