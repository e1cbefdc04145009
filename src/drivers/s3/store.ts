import { createHash } from "node:crypto";
import type {
  Claimed,
  Key,
  KeyPage,
  KeyQuery,
  ObjectId,
  ObjectRecord,
  ObjectStore,
  StoreRequest,
} from "../../features/objects/store.ts";
import { DamageCollector, DamagedError, damaged } from "../../features/objects/stores/damage.ts";
import {
  checkType,
  decodeKey,
  encodeId,
  hasPrefix,
  TAKES_ANY_KEY,
} from "../../features/objects/stores/id.ts";
import { withRequest } from "../../features/objects/stores/request.ts";
import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import type { Random } from "../../kernel/random.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { type AlarmEntry, entriesBefore, entryName, findDueShards, shardFolder } from "./alarm-index.ts";
import { type Decoded, decodeBody, encodeBody, type FileHeader, recordOf } from "./body.ts";
import type { BucketFiles } from "./bucket.ts";

/** Size of the cache of ETags and headers, which lets a save take one request. Uncached objects need a read first. */
const MAX_CACHED = 100_000;

/** Limit on retries after another writer changed the file. Each retry means that some other writer made progress. */
const MAX_ROUNDS = 100;

/** Enough bytes for a file's header line, most of which is the key. */
const HEAD_RANGE = "bytes=0-4095";

/** Files per page of keys. Each takes a request, because only its header says whether it has a state, and which key. */
const MAX_LISTED = 50;

/** Number of random low bits in a claim number (`turn`). */
const TURN_RANDOM_BITS = 64n;

interface DueAlarm {
  readonly key: Key;
  readonly atMs: number;
}

interface CachedHeader {
  readonly etag: string;
  readonly head: FileHeader;
}

/**
 * Stores each object in the file `<type>/objects/<key>`. A separate `AlarmEntry` file shows that its alarm may be due. The two
 * cannot be written atomically, so an entry is valid only if the object's header refers to it.
 */
export class S3ObjectStore implements ObjectStore {
  readonly [TAKES_ANY_KEY] = true;
  readonly #bucket: BucketFiles;
  readonly #random: Random;
  /** The last ETag and header written for each file, oldest write first. */
  readonly #cache = new Map<string, CachedHeader>();

  constructor(bucket: BucketFiles, random: Random) {
    this.#bucket = bucket;
    this.#random = random;
  }

  claim(id: ObjectId, token: bigint | undefined, request?: StoreRequest): Promise<Claimed | "superseded"> {
    return withRequest(request, async (request) => {
      const name = fileOf(id);
      for (let round = 0; round < MAX_ROUNDS; round += 1) {
        const former = await this.#read(name, request);
        const highest = former?.head.token ?? 0n;
        if (token !== undefined && token < highest) return "superseded";
        const head: FileHeader = {
          ...{ key: encodeId(id).key, version: undefined, alarmMs: undefined, alarm: undefined },
          ...former?.head,
          ...{ turn: this.#turnAfter(former?.head.turn), seq: 0, token: token ?? highest },
        };
        const state = former?.state ?? new Uint8Array();
        const written = await this.#bucket.replace(name, encodeBody(head, state), former?.etag, request);
        // Even if this claim was written after all, no owner uses its number, and the next round supersedes it.
        if (written.kind === "changed") continue;
        this.#remember(name, { etag: written.etag, head });
        return { turn: head.turn, record: recordOf(head, state) };
      }
      throw tooManyRounds(id);
    });
  }

  save(
    id: ObjectId,
    turn: bigint,
    seq: number,
    record: ObjectRecord | undefined,
    request?: StoreRequest,
  ): Promise<"saved" | "superseded"> {
    const run = async (request: StoreRequest): Promise<"saved" | "superseded"> => {
      const name = fileOf(id);
      let cached = this.#cache.get(name);
      // If the server's If-Match ignores a missing file, read first. Otherwise a former owner could revive a deleted object.
      if (cached?.head.turn !== turn || !this.#bucket.refusesMissing) cached = undefined;
      let isCertain = true;
      for (let round = 0; round < MAX_ROUNDS; round += 1) {
        cached ??= await this.#read(name, request, HEAD_RANGE);
        const former = cached?.head;
        if (cached === undefined || former?.turn !== turn || seq < former.seq) {
          this.#cache.delete(name);
          if (isCertain) return "superseded";
          throw new Error(
            "The S3 bucket did not confirm the save, and another writer has claimed the object since.",
          );
        }
        if (seq === former.seq) return "saved";
        const head = headAfter(former, id, seq, record);
        if (head.alarm !== undefined && head.alarm !== former.alarm)
          await this.#bucket.write(head.alarm, request);
        const body = encodeBody(head, record?.state ?? new Uint8Array());
        const written = await this.#bucket.replace(name, body, cached.etag, request);
        if (written.kind === "written") {
          this.#remember(name, { etag: written.etag, head });
          // Best-effort cleanup: the old entry is stale now, and `due` would remove it too.
          if (former.alarm !== undefined && head.alarm !== former.alarm)
            void this.#bucket.discard(former.alarm);
          return "saved";
        }
        isCertain &&= written.isCertain;
        cached = undefined;
      }
      throw tooManyRounds(id);
    };
    return withRequest(request, run, record?.state.length);
  }

  due(
    type: string,
    shard: number,
    beforeMs: number,
    limit: number,
    request?: StoreRequest,
  ): Promise<readonly DueAlarm[]> {
    return withRequest(request, async (request) => {
      const typeName = nameOf(checkType(type));
      const due: DueAlarm[] = [];
      const damage = new DamageCollector();
      for await (const entries of entriesBefore(
        this.#bucket,
        shardFolder(typeName, shard),
        beforeMs,
        request,
      )) {
        while (due.length < limit && entries.length > 0) {
          const some = entries.splice(0, limit - due.length);
          const found = await Promise.all(
            some.map((entry) => damage.skip(this.#alarmOf(typeName, entry, request))),
          );
          due.push(
            ...found.flatMap((alarm) => (alarm !== undefined && alarm.atMs < beforeMs ? [alarm] : [])),
          );
        }
        if (due.length >= limit) break;
      }
      return damage.throwIfEmpty(due);
    });
  }

  dueShards(type: string, beforeMs: number, request?: StoreRequest): Promise<readonly number[]> {
    return withRequest(request, async (request) =>
      findDueShards(this.#bucket, nameOf(checkType(type)), beforeMs, request),
    );
  }

  /** With a prefix, lists the names that start with it, then the hashed names. The cursor is that step, and the server's token. */
  list(type: string, { after = "0", limit, prefix }: KeyQuery, request?: StoreRequest): Promise<KeyPage> {
    return withRequest(request, async (request) => {
      const starts = prefix === "" ? [""] : [...(nameOf(prefix) === prefix ? [prefix] : []), "~"];
      const step = Number(after[0]);
      const options = { token: after.slice(1) || undefined, size: Math.min(limit, MAX_LISTED) };
      const page = await this.#bucket.list(
        `${nameOf(checkType(type))}/objects/${starts[step] ?? ""}`,
        options,
        request,
      );
      const unreadable: string[] = [];
      const keysIn = async (name: string): Promise<readonly Key[]> => {
        try {
          const { head } = (await this.#read(name, request, HEAD_RANGE)) ?? {};
          return head?.version === undefined ? [] : [decodeKey(head.key)];
        } catch (error) {
          if (!(error instanceof DamagedError)) throw error;
          unreadable.push(`The key of an object is unknown. ${error.message}`);
          return [];
        }
      };
      // S3 consoles create folder markers, whose names end with a slash.
      const found = await Promise.all(page.names.filter((name) => !name.endsWith("/")).map(keysIn));
      const nextStep = step + 1 < starts.length ? `${step + 1}` : undefined;
      return {
        keys: found.flat().filter((key) => hasPrefix(key, prefix)),
        next: page.next === undefined ? nextStep : `${step}${page.next}`,
        unreadable,
      };
    });
  }

  read(id: ObjectId, request?: StoreRequest): Promise<ObjectRecord | undefined> {
    return withRequest(request, async (request) => {
      const file = await this.#read(fileOf(id), request);
      return file && recordOf(file.head, file.state);
    });
  }

  /** Returns the alarm for an entry, or undefined if the entry is stale or its save has not completed yet. */
  async #alarmOf(type: string, entry: AlarmEntry, request: StoreRequest): Promise<DueAlarm | undefined> {
    const { head } = (await this.#read(`${type}/objects/${entry.object}`, request, HEAD_RANGE)) ?? {};
    if (head?.alarm === entry.name && head.alarmMs !== undefined)
      return { key: decodeKey(head.key), atMs: head.alarmMs };
    // An entry is written before its object's file, so delete it only if its save can no longer be in progress.
    if (head?.turn !== entry.turn || entry.seq <= head.seq) await this.#bucket.remove(entry.name, request);
    return undefined;
  }

  /** @throws DamagedError */
  async #read(
    name: string,
    request: StoreRequest,
    range?: string,
  ): Promise<(CachedHeader & Decoded) | undefined> {
    const file = await this.#bucket.read(name, request, range);
    if (file === undefined) return undefined;
    const decoded = decodeBody(file.body);
    if (decoded === undefined)
      throw damaged(`The file ${this.#bucket.describe(name)}`, "its first line is not what Rollcall writes");
    if (!name.endsWith(`/${nameOfKey(decoded.head.key)}`))
      throw damaged(`The file ${this.#bucket.describe(name)}`, `it belongs to the key ${decoded.head.key}`);
    return { ...decoded, etag: file.etag };
  }

  #remember(name: string, cached: CachedHeader): void {
    this.#cache.delete(name);
    // Do not cache a deleted object, which is unlikely to be saved again soon.
    if (cached.head.version === undefined && cached.head.seq > 0) return;
    this.#cache.set(name, cached);
    evictOldest(this.#cache, MAX_CACHED);
  }

  /**
   * Returns the next claim number. Its high bits follow the wall clock, so that no number repeats after a file is deleted by
   * hand. Its low bits are random, so that two concurrent claims get different numbers.
   */
  #turnAfter(former = 0n): bigint {
    const next = (former >> TURN_RANDOM_BITS) + 1n;
    const now = BigInt(Math.floor(realClock.now().wallMs));
    const randomBits = (BigInt(this.#random.u32()) << 32n) | BigInt(this.#random.u32());
    return ((now > next ? now : next) << TURN_RANDOM_BITS) | randomBits;
  }
}

/** Returns a file's header after a save. */
function headAfter(
  former: FileHeader,
  id: ObjectId,
  seq: number,
  record: ObjectRecord | undefined,
): FileHeader {
  const { alarmMs, version } = record ?? {};
  const { key, token, turn } = former;
  const folder = shardFolder(nameOf(id.type), id.shard);
  let alarm: string | undefined;
  if (alarmMs !== undefined) {
    const isSame = alarmMs === former.alarmMs && former.alarm?.startsWith(folder) === true;
    alarm = isSame ? former.alarm : entryName(folder, alarmMs, nameOfKey(encodeId(id).key), turn, seq);
  }
  return { key, turn, seq, token, version, alarmMs, alarm };
}

function fileOf(id: ObjectId): string {
  const { key, type } = encodeId(id);
  return `${nameOf(type)}/objects/${nameOfKey(key)}`;
}

/** @param written the key as JSON, from `encodeId` */
function nameOfKey(written: string): string {
  const [, text = ""] = /^"(.*)"$/.exec(written) ?? [];
  return nameOf(text, written);
}

/** Returns the string itself if it is readable and safe as a file name on every server, and otherwise a hash. */
function nameOf(text: string, whole = text): string {
  return /^[\w-][\w.-]{0,99}$/.test(text) ? text : hashOf(whole);
}

function hashOf(text: string): string {
  return `~${createHash("sha256").update(text).digest("hex")}`;
}

function tooManyRounds({ type }: ObjectId): Error {
  return new Error(`Too many writers save one object of type ${type} at once: ${MAX_ROUNDS} tries failed.`);
}
