import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { bytesOf, type Cut, type Entry, markerOf, type Part } from "./journal.ts";

/** Entries, chains and cuts refer to each other by their indexes. */
type Row = readonly [
  ...[position: number, offset: string | null],
  ...[
    line?: string | null,
    sender?: string,
    seq?: number,
    excluded?: string[],
    previous?: [number, number][],
  ],
];
type PackedPart =
  | number[]
  | { spans: [chain: number, last: number, after: number][]; cuts: [number, number] };

/** The events of sessions that move to another server. Its size grows with the events plus the sessions, not with their product. */
export type Archive = readonly [rows: Row[], cuts: Cut[], histories: PackedPart[][]];

/** What servers of 0.2.0 exchange instead: each event once, and for each session its base offset and its events, oldest first. */
export type EventLists = readonly [events: [offset: string, line: string][], histories: EventList[]];
type EventList = [base: string | null, indexes: number[]] | null;

/** Takes events from all rooms in turn, newest first, so quiet rooms are complete and busy ones share the rest of `maxBytes`. */
export function packArchive(histories: readonly (readonly Part[])[], maxBytes: number): Archive {
  const [entries, chains, cuts] = [
    new Map<Entry, number>(),
    new Map<unknown, number>(),
    new Map<Cut, number>(),
  ];
  const packPart = (part: Part): PackedPart =>
    Array.isArray(part)
      ? part.map((entry) => indexIn(entries, entry))
      : {
          spans: part.spans.map((span) => [
            indexIn(chains, span.chain),
            indexIn(entries, span.last),
            span.after,
          ]),
          cuts: [indexIn(cuts, part.after), indexIn(cuts, part.until)],
        };
  const packed = histories.map((parts) => parts.map(packPart));
  const rows: Row[] = [];
  let bytes = 0;
  // The loop also visits the entries that it adds.
  for (const entry of entries.keys()) {
    const { excluded = [], line, offset = null, position, previous = [], sender, seq } = entry;
    if ((line ?? entry.excluded) === undefined || bytes + bytesOf(entry) > maxBytes) {
      rows.push([position, offset]);
      continue;
    }
    bytes += bytesOf(entry);
    const links = previous.flatMap(([chain, earlier]): [number, number][] =>
      earlier && chains.has(chain) ? [[indexIn(chains, chain), indexIn(entries, earlier)]] : [],
    );
    rows.push([position, offset, line ?? null, sender, seq, [...excluded], links]);
  }
  return [rows, [...cuts.keys()], packed];
}

/** Returns the entries that have an event, oldest first within each room, and the history of each session. */
export function unpackArchive([rows, cuts, histories]: Archive, atMs: number): [Entry[], Part[][]] {
  const entries = rows.map(([position, offset, line, sender = "", seq = 0, excluded]): Entry => {
    const marker = markerOf(offset ?? undefined, position);
    const skipped = excluded?.length ? new Set(excluded) : undefined;
    return { ...marker, sender, seq, atMs, line: line ?? undefined, excluded: skipped };
  });
  const at = (index: number): Entry => entries[index] as Entry;
  for (const [index, [, , , , , , previous]] of rows.entries())
    at(index).previous = previous?.map(([chain, earlier]) => [chain, at(earlier)]);
  const unpackPart = (part: PackedPart): Part =>
    Array.isArray(part)
      ? part.map(at)
      : {
          spans: part.spans.map(([chain, last, after]) => ({ chain, last: at(last), after })),
          after: cuts[part.cuts[0]] ?? {},
          until: cuts[part.cuts[1]] ?? {},
        };
  const events = entries.filter(({ line }) => line !== undefined).reverse();
  return [events, histories.map((parts) => parts.map(unpackPart))];
}

/** @param histories the events of each session, newest first, or undefined for a session that cannot move */
export function toEventLists(histories: readonly (Iterable<Entry> | undefined)[], limit: number): EventLists {
  const entries = new Map<Entry, number>();
  const lists = histories.map((history): EventList => {
    const indexes: number[] = [];
    for (const entry of history ?? []) {
      if (entry.line === undefined || indexes.length >= limit)
        return [entry.offset ?? null, indexes.reverse()];
      indexes.push(indexIn(entries, entry));
    }
    return history ? [null, indexes.reverse()] : null;
  });
  return [Array.from(entries.keys(), ({ line = "", offset }) => [offset, line]), lists];
}

export function fromEventLists([events, histories]: EventLists): Archive {
  const rows = events.map(([offset, line]): Row => [0, offset, line]);
  const parts = histories.map((list) => {
    if (!list) return [];
    const [base, indexes] = list;
    return [[...indexes.toReversed(), rows.push([0, base]) - 1]];
  });
  return [rows, [], parts];
}

function indexIn<T>(indexes: Map<T, number>, item: T): number {
  return getOrCreate(indexes, item, () => indexes.size);
}
