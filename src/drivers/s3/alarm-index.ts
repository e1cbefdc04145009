import { SHARDS } from "../../features/objects/shards.ts";
import type { StoreRequest } from "../../features/objects/store.ts";
import type { BucketFiles } from "./bucket.ts";

/** Times in file names are padded to this many digits, so that the names sort by time. */
const TIME_DIGITS = 16;

/** Size of the first page when listing one shard, as most have few due alarms. Later pages use the server's default size. */
const FIRST_PAGE = 10;

/** Maximum number of pages that `dueShards` requests at once. */
const MAX_PAGES_AT_ONCE = 16;

/** If a full page covers fewer shards than this, a small first page for each shard is cheaper. */
const MIN_SHARDS_PER_PAGE = 32;

const ENTRY = /^[^/]+\/alarms\/(\d+)\/([\d.e+]+)\/([^/]+)\/(\d+)\.(\d+)$/;

/** An empty file `<type>/alarms/<shard>/<time>/<key>/<turn>.<seq>`. It says that an object's alarm may be due at that time. */
export interface AlarmEntry {
  readonly name: string;
  readonly shard: string;
  readonly time: string;
  /** The last part of the name of the object's file. */
  readonly object: string;
  readonly turn: bigint;
  readonly seq: number;
}

/** @param type the object type, encoded as in file names */
export function shardFolder(type: string, shard: number | string): string {
  return `${type}/alarms/${shard}/`;
}

export function entryName(folder: string, atMs: number, object: string, turn: bigint, seq: number): string {
  const time = `${Math.max(0, Math.floor(atMs))}`.padStart(TIME_DIGITS, "0");
  return `${folder}${time}/${object}/${turn}.${seq}`;
}

/** Yields one shard's alarm entries before `beforeMs`, a page at a time, earliest first. */
export async function* entriesBefore(
  files: BucketFiles,
  folder: string,
  beforeMs: number,
  request: StoreRequest,
): AsyncGenerator<AlarmEntry[]> {
  let token: string | undefined;
  do {
    const page = await files.list(folder, token === undefined ? { size: FIRST_PAGE } : { token }, request);
    const entries = page.names.flatMap(readEntry);
    yield entries.filter(({ time }) => Number(time) < beforeMs);
    token = isSorted(entries) && endsDueEntries(entries.at(-1), beforeMs) ? undefined : page.next;
  } while (token !== undefined);
}

/**
 * Returns the shards that may have an alarm entry before `beforeMs`.
 *
 * Names sort by shard first, so no listing returns only the early entries. One page is enough for up to 1,000 alarms. For more,
 * pages are requested in parallel, each starting at a shard that no page has covered. That skips the rest of a crowded shard.
 * When most shards are crowded, the search stops and returns all uncovered shards too.
 */
export async function findDueShards(
  files: BucketFiles,
  type: string,
  beforeMs: number,
  request: StoreRequest,
): Promise<readonly number[]> {
  const due = new Set<string>();
  // The shards not yet covered, sorted as strings like the file names.
  let uncovered = Array.from({ length: SHARDS }, (_, shard) => `${shard}`).sort();

  const cover = async (first: string): Promise<void> => {
    const after = first === "0" ? undefined : `${shardFolder(type, first)}0`;
    const page = await files.list(`${type}/alarms/`, { after }, request);
    const entries = page.names.flatMap(readEntry);
    for (const { shard, time } of entries) if (Number(time) < beforeMs) due.add(shard);
    const last = entries.at(-1);
    const isCovered = (shard: string): boolean => {
      if (page.next === undefined) return true;
      if (last === undefined) return false;
      return shard < last.shard || (shard === last.shard && endsDueEntries(last, beforeMs));
    };
    if (page.next === undefined || isSorted(entries))
      uncovered = uncovered.filter((shard) => !due.has(shard) && (shard < first || !isCovered(shard)));
  };

  for (let pages = 1; uncovered.length > 0; pages = Math.min(2 * pages, MAX_PAGES_AT_ONCE)) {
    const before = uncovered.length;
    const step = Math.max(MIN_SHARDS_PER_PAGE, Math.ceil(before / pages));
    const starts = uncovered.filter((_, index) => index % step === 0);
    await Promise.all(starts.map(cover));
    // Do not give up after the first page, because its shard may be the only crowded one.
    if (pages > 1 && before - uncovered.length < starts.length * MIN_SHARDS_PER_PAGE) break;
  }
  return [...new Set([...due, ...uncovered])].map(Number).filter((shard) => shard < SHARDS);
}

/** Parses an alarm entry's name. Returns an empty array for other files, such as the folder markers that S3 consoles create. */
function readEntry(name: string): readonly AlarmEntry[] {
  const [, shard = "", time = "", object = "", turn, seq] = ENTRY.exec(name) ?? [];
  return turn === undefined ? [] : [{ name, shard, time, object, turn: BigInt(turn), seq: Number(seq) }];
}

/** Whether no due entry of the shard can follow this one. A time such as `1e+300` is padded with zeros, and sorts too early. */
function endsDueEntries(entry: AlarmEntry | undefined, beforeMs: number): boolean {
  return entry !== undefined && Number(entry.time) >= beforeMs && !/^0.*e/.test(entry.time);
}

/** True if the listing is sorted. Not every kind of bucket sorts its listings. */
function isSorted(entries: readonly AlarmEntry[]): boolean {
  const paths = entries.map(({ shard, time }) => `${shard}/${time}`);
  return paths.every((place, index) => (paths[index - 1] ?? "") <= place);
}
