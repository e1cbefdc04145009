import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { MalformedError } from "../../kernel/errors/malformed.ts";
import { pack, unpack } from "../../kernel/values/msgpack.ts";
import { queueFields, readData, voteFields } from "../../lease/codec/data.ts";
import { markFields, readMark } from "../../lease/codec/entry.ts";
import { bytes, integer, list, text } from "../../lease/codec/fields.ts";
import { MAX_PARTIAL_SNAPSHOTS, MAX_SNAPSHOT_PARTS, SNAPSHOT_PART_BYTES } from "../../lease/codec/limits.ts";
import type { LogMark } from "../../lease/codec/log-mark.ts";
import type { DataDump } from "../../lease/memory/data.ts";
import type { SessionId } from "../../lease/requests.ts";

/** The complete state of a replica at one log position. */
export interface ReplicaDump {
  readonly data: DataDump;
  /** Least recently renewed first. */
  readonly uses: readonly {
    readonly session: SessionId;
    readonly author: string;
    readonly keptAt: number;
    readonly number: number;
  }[];
  readonly guard: string | undefined;
}

export interface Snapshot {
  /** The sequence number of the last entry that the snapshot covers. */
  readonly at: number;
  /** The log mark at that position. */
  readonly mark: LogMark;
  readonly dump: ReplicaDump;
}

/** A snapshot that was read from the log and reassembled. */
export interface WholeSnapshot extends Snapshot {
  /** Its encoded size. */
  readonly bytes: number;
}

/** MessagePack's header for binary data grows from 2 bytes to at most 5. */
const LENGTH_GROWTH_BYTES = 3;

/** @returns the snapshot's parts in publishing order, or undefined if it is too large */
export function encodeSnapshot(
  { at, dump, mark }: Snapshot,
  author: string,
  maxMessageBytes = Number.POSITIVE_INFINITY,
): readonly Uint8Array[] | undefined {
  const { data, guard, uses } = dump;
  const { configuration, floor, maxToken, queues, seenMs, sessions, sweepAt, votes } = data;
  const body = pack([
    ...[configuration ?? null, floor, maxToken, seenMs, sweepAt, guard ?? null],
    sessions.map(([id, connection]) => [id, connection]),
    votes.map(voteFields),
    queues.map(queueFields),
    uses.map(({ author: by, keptAt, number, session }) => [session, by, keptAt, number]),
    ...markFields(mark),
  ]);
  const id = `${author} ${at}`;
  const empty = pack([id, at, MAX_SNAPSHOT_PARTS, MAX_SNAPSHOT_PARTS, new Uint8Array()]);
  const partBytes = Math.min(SNAPSHOT_PART_BYTES, maxMessageBytes - empty.length - LENGTH_GROWTH_BYTES);
  const count = Math.ceil(body.length / partBytes);
  if (partBytes <= 0 || count > MAX_SNAPSHOT_PARTS) return undefined;
  return Array.from({ length: count }, (_, index) => {
    const part = body.subarray(index * partBytes, (index + 1) * partBytes);
    return pack([id, at, index, count, part]);
  });
}

interface Parts {
  readonly count: number;
  readonly parts: Uint8Array[];
}

/**
 * Reassembles snapshots from their parts. Parts from several authors may be interleaved. A missing part invalidates its snapshot.
 */
export class SnapshotAssembler {
  readonly #partial = new Map<string, Parts>();

  /**
   * @returns the snapshot if this part completes it
   * @throws MalformedError if the part or the assembled snapshot is invalid
   */
  take(message: Uint8Array): WholeSnapshot | undefined {
    const [id, at, index, count, part] = list(unpack(message));
    const key = text(id);
    const parts = this.#partial.get(key) ?? { count: integer(count), parts: [] };
    this.#partial.delete(key);
    if (integer(index) !== parts.parts.length || parts.count !== integer(count)) {
      throw new MalformedError(`part ${integer(index)} of a snapshot, after ${parts.parts.length} parts`);
    }
    if (parts.count > MAX_SNAPSHOT_PARTS) throw new MalformedError(`a snapshot of ${parts.count} parts`);
    parts.parts.push(bytes(part));
    if (parts.parts.length === parts.count) {
      const body = Buffer.concat(parts.parts);
      return { ...readSnapshot(integer(at), list(unpack(body))), bytes: body.length };
    }
    this.#partial.set(key, parts);
    evictOldest(this.#partial, MAX_PARTIAL_SNAPSHOTS);
    return undefined;
  }
}

function readSnapshot(at: number, fields: readonly unknown[]): Snapshot {
  const [configuration, floor, maxToken, seenMs, sweepAt, guard, sessions, votes, queues, uses, ...mark] =
    fields;
  const dump = {
    guard: guard === null ? undefined : text(guard),
    uses: list(uses).map((use) => {
      const [session, author, keptAt, number] = list(use);
      return {
        session: text(session) as SessionId,
        author: text(author),
        keptAt: integer(keptAt),
        number: integer(number),
      };
    }),
    data: readData(
      [configuration, floor, maxToken, seenMs, sweepAt, sessions, votes, queues],
      () => Infinity,
    ),
  };
  return { at, mark: readMark(mark), dump };
}
