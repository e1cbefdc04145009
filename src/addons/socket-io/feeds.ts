import { getOrCreate } from "../../kernel/get-or-create.ts";
import { hashText } from "../../kernel/hash.ts";
import { decode, encode } from "./codec.ts";
import { type Entry, type Key, keysOf, type Member } from "./journal.ts";
import { sizeOf, type Target } from "./router.ts";

/** Equal `io.local` emits of two servers are the same item if they are at most this far apart. */
const MAX_SKEW_MS = 5_000;
/** How long a server may take to emit an item when nothing shows that it is behind. */
const USUAL_SKEW_MS = 1_000;
/** How much of each feed is kept, and sent with a session. */
const KEEP = { ms: 60_000, items: 500 } as const;
/** How many consecutive items must agree to show where two feeds overlap. */
const OVERLAP_ITEMS = 32;
/** Where items repeat, a shorter overlap may be chance. */
const MIN_OVERLAP_ITEMS = 8;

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
  /** How much later this server may emit them. */
  readonly skewMs: number;
}

/** The recent `io.local` emits with one target and event name. */
interface Feed {
  readonly key: string;
  readonly target: Target;
  readonly items: Item[];
  leads: Lead[];
}

/** The last items of the old server's feeds, and for each session the indexes of its feeds. */
export type FeedTails = readonly [tails: [key: string, Mark[]][], indexes: number[][]];

/** A session has this server's local emits up to `lastId`, except the `missed` ones. */
type Alignment = { readonly lastId: number; readonly missed: Item[] };

/**
 * Servers often pass on one feed with `io.local`, each at its own pace. Its items have no common id, so they are matched by content
 * when a session moves. The session gets those that only its new server has emitted so far, and later skips those that it has had.
 */
export class LocalFeeds {
  bytes = 0;
  readonly #maxBytes: number;
  readonly #feeds = new Map<string, Feed>();
  readonly #byRoom = new Map<Key, Set<Feed>>();

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Returns the sockets that have had this item from another server. */
  record(target: Target, event: unknown, id: number, line: string, nowMs: number): Set<string> | undefined {
    const { items, leads } = this.#feed(encode(["part", 0, [target, event]]));
    // The first number is the emit's id.
    const mark: Mark = [hashText(line.replace(/\d+/, "")), nowMs];
    this.bytes += sizeOf(line);
    if (items.push({ id, line, mark }) > KEEP.items) this.bytes -= sizeOf(items.shift()?.line ?? "");
    const skipped = leads.flatMap((lead) => (consume(lead, mark) ? [...lead.sids] : []));
    if (this.bytes > this.#maxBytes)
      for (let ms = KEEP.ms; this.bytes > this.#maxBytes / 2; ms /= 2) this.evict(nowMs, ms);
    return skipped.length > 0 ? new Set(skipped) : undefined;
  }

  evict(nowMs: number, keepMs: number = KEEP.ms): void {
    const isLive = ({ marks, skewMs }: Lead): boolean => marks.some(([, atMs]) => atMs > nowMs - skewMs);
    for (const feed of this.#feeds.values()) {
      const { items, key, target } = feed;
      while (items[0] !== undefined && items[0].mark[1] <= nowMs - keepMs)
        this.bytes -= sizeOf(items.shift()?.line ?? "");
      if (feed.leads.length > 0) feed.leads = feed.leads.filter(isLive);
      if (items.length + feed.leads.length > 0) continue;
      this.#feeds.delete(key);
      for (const room of keysOf(target))
        if (this.#byRoom.get(room)?.delete(feed) && this.#byRoom.get(room)?.size === 0)
          this.#byRoom.delete(room);
    }
  }

  /** For sessions that leave this server. */
  tailsOf(sessions: readonly (Member | undefined)[]): FeedTails {
    const tails: FeedTails[0] = [];
    const indexes = new Map<Feed | Lead, number>();
    const indexOf = (feed: Feed, { sid }: Member): number => {
      const lead = feed.leads.find(({ sids }) => sids.delete(sid));
      const marks = (): Mark[] => [...feed.items.map(({ mark }) => mark), ...(lead?.marks ?? [])];
      return getOrCreate(indexes, lead ?? feed, () => tails.push([feed.key, marks()]) - 1);
    };
    return [
      tails,
      sessions.map((each) => (each ? this.#feedsOf(each).map((feed) => indexOf(feed, each)) : [])),
    ];
  }

  /**
   * For sessions that arrive. The function returns undefined if it cannot tell which items a session has missed.
   *
   * @param sinceId the journal has their local emits after this id
   */
  aligner([sent, indexes]: FeedTails, toLocalMs: number, sinceId: number, nowMs: number) {
    const tails = sent.map(([key, marks]) => {
      return [this.#feed(key), marks.map(([hash, atMs]): Mark => [hash, atMs + toLocalMs])] as const;
    });
    const results = new Map<Feed | Mark[], ReturnType<typeof align>>();
    return (session: Member, index: number): Alignment | undefined => {
      const own = new Map(indexes[index]?.map((at) => tails[at] as (typeof tails)[number]));
      let lastId = sinceId;
      const missed: Item[] = [];
      for (const feed of this.#feedsOf(session)) {
        const theirs = own.get(feed);
        const result = getOrCreate(results, theirs ?? feed, () => align(feed, theirs ?? [], sinceId, nowMs));
        if (result === undefined) return undefined;
        const joinedAtMs = Math.min(...keysOf(feed.target).map((to) => session.rooms.get(to)?.atMs ?? nowMs));
        // The old server was either behind, or did not pass the feed on before the client joined.
        if (result.missed.some(({ mark }) => mark[1] < joinedAtMs - USUAL_SKEW_MS)) return undefined;
        missed.push(...result.missed);
        result.lead.sids.add(session.sid);
        lastId = Math.max(lastId, result.lastId);
      }
      return { lastId, missed: missed.filter(({ id }) => id <= lastId).sort((a, b) => a.id - b.id) };
    };
  }

  #feed(key: string): Feed {
    return getOrCreate(this.#feeds, key, () => {
      const [, , [target]] = decode<[string, number, [Target]]>(key);
      const feed = { key, target, items: [], leads: [] };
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

/** Compares the feed with the old server's items, and gives it a lead with those that it lacks. */
function align(feed: Feed, theirs: Mark[], sinceId: number, nowMs: number) {
  const marks = feed.items.map(({ mark }) => mark);
  const skewMs = allowedSkewOf(theirs, marks);
  if (skewMs === undefined) return undefined;
  const [theirStart, ownStart] = overlapOf(theirs, marks, skewMs, nowMs);
  const lead: Lead = { sids: new Set(), marks: theirs.slice(theirStart), skewMs };
  const items = feed.items.slice(ownStart);
  const common = new Set(items.filter(({ mark }) => consume(lead, mark)));
  const [[first], last] = [common, [...common].at(-1)];
  if (last === undefined && items[0] !== undefined && items[0].id <= sinceId) {
    // Either only this server emits these, or the old one was about to begin.
    const [, beganAtMs] = items[0].mark;
    if (beganAtMs > nowMs - USUAL_SKEW_MS && !theirs.some(([, atMs]) => atMs > beganAtMs)) return undefined;
  }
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

/** How far apart equal items may be and still be the same item. Undefined if the servers may be too far apart to tell. */
function allowedSkewOf(theirs: readonly Mark[], own: readonly Mark[]): number | undefined {
  const [theirTimes, ownTimes] = [new Map(theirs), new Map(own)];
  // Items that are all equal do not show where a server is.
  if (theirTimes.size <= 1 && ownTimes.size <= 1) return MAX_SKEW_MS;
  let gapMs = Infinity;
  if (theirTimes.size === theirs.length && ownTimes.size === own.length) {
    const latest = own.findLast(([hash]) => theirTimes.has(hash));
    if (latest !== undefined) gapMs = Math.abs(latest[1] - (theirTimes.get(latest[0]) ?? 0));
  } else gapMs = Math.min(gapOfEnd(theirs, own), gapOfEnd(own, theirs));
  // The servers were in step at their last common item, so one that lacks later items has stalled.
  if (gapMs <= MAX_SKEW_MS) return KEEP.ms;
  // Without common items the feeds are unrelated, unless a full list has lost them.
  return gapMs === Infinity && Math.max(theirs.length, own.length) < KEEP.items ? MAX_SKEW_MS : undefined;
}

/** The time between the last items of one list and their closest occurrence in the other, or Infinity. */
function gapOfEnd(behind: readonly Mark[], ahead: readonly Mark[]): number {
  const end = behind.slice(-OVERLAP_ITEMS).reverse();
  const minItems = Math.min(MIN_OVERLAP_ITEMS, behind.length, ahead.length);
  const matches = ahead.filter(
    (_, at) => at + 1 >= minItems && end.every(([hash], back) => back > at || ahead[at - back]?.[0] === hash),
  );
  return Math.min(...matches.map(([, atMs]) => Math.abs(atMs - (end[0]?.[1] ?? Infinity))));
}

/** The indexes from which both lists have the same items. If equal items allow several, it takes those that are closest in time. */
function overlapOf(
  theirs: readonly Mark[],
  own: readonly Mark[],
  skewMs: number,
  nowMs: number,
): [number, number] {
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
  let leastMs = skewMs;
  for (let shift = 1 - own.length; shift < theirs.length; shift += 1) {
    const starts: [number, number] = [Math.max(0, shift), Math.max(0, -shift)];
    const gapMs = gapAt(...starts);
    if (gapMs < leastMs) [best, leastMs] = [starts, gapMs];
  }
  return best;
}

/** Returns true if the lead has this item. Otherwise this server is no longer behind, unless it has a few items in another order. */
function consume(lead: Lead, [hash, atMs]: Mark): boolean {
  const index = lead.marks.findIndex((mark) => mark[0] === hash && Math.abs(mark[1] - atMs) <= lead.skewMs);
  if (index >= 0) lead.marks.splice(index, 1);
  else while ((lead.marks[0]?.[1] ?? Infinity) < atMs - USUAL_SKEW_MS) lead.marks.shift();
  return index >= 0;
}
