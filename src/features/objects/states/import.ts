import { InvalidArgumentError, RollcallError } from "../../../kernel/errors/errors.ts";
import { textOfKey } from "../shards.ts";
import type { Key, ObjectRecord } from "../store.ts";
import type { ImportTarget } from "./line.ts";
import type { ChangeResult } from "./protocol.ts";
import { readLines } from "./read-lines.ts";
import { Spool } from "./spool.ts";
import type { Pace } from "./steps.ts";
import type { StateImportResult, StateLines } from "./types.ts";

/** The saves in flight. Enough for a store to batch them, and few enough to leave it room for the objects' own saves. */
const WINDOW = { states: 64, bytes: 16 * 1_048_576 } as const;

/** No error, because the export of a type without states is empty too. */
export const EMPTY_INPUT = "The input is empty. If you expected states, check that their export succeeded.";

export function isEmptyImport({ imported, skipped, unchanged }: StateImportResult): boolean {
  return imported + skipped + unchanged === 0;
}

interface ImportJob extends ImportTarget, Pace {
  readonly inputBytes: number;
  onProgress(done: number, total: number | undefined): void;
  save(key: Key, record: ObjectRecord): Promise<ChangeResult>;
}

export async function importLines(lines: StateLines, job: ImportJob): Promise<StateImportResult> {
  const spool = new Spool(job.inputBytes);
  try {
    for await (const chunk of chunksOf(lines)) {
      job.signal?.throwIfAborted();
      if (!isChunk(chunk)) throw notLines(chunk);
      await spool.append(chunk);
    }
    return await saveAll(spool, await checkAll(spool, job), job);
  } finally {
    await spool[Symbol.asyncDispose]();
  }
}

function isChunk(chunk: unknown): chunk is string | Uint8Array {
  return typeof chunk === "string" || (ArrayBuffer.isView(chunk) && "length" in chunk);
}

function chunksOf(lines: StateLines): Iterable<unknown> | AsyncIterable<unknown> {
  if (isChunk(lines)) return [lines];
  if (Symbol.iterator in Object(lines) || Symbol.asyncIterator in Object(lines)) return lines;
  throw notLines(lines);
}

function notLines(value: unknown): InvalidArgumentError {
  return new InvalidArgumentError("lines", value, "JSON Lines as text or bytes, or a stream of them");
}

/** @returns the number of states */
async function checkAll(spool: Spool, job: ImportJob): Promise<number> {
  let count = 0;
  for await (const _ of readLines(spool.blocks(), job, job)) {
    job.signal?.throwIfAborted();
    count += 1;
    job.onProgress(count, undefined);
  }
  return count;
}

async function saveAll(spool: Spool, total: number, job: ImportJob): Promise<StateImportResult> {
  const counts = { imported: 0, unchanged: 0, skipped: 0 };
  /** The keys in flight. A repeated key waits, so that its lines take effect in order. */
  const running = new Set<string>();
  let bytes = 0;
  let done = 0;
  let failure: { readonly error: unknown; readonly line: number } | undefined;
  let wake = (): void => undefined;
  const waitWhile = async (isBlocked: () => boolean): Promise<void> => {
    while (isBlocked())
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
  };
  const save = async (line: number, key: Key, record: ObjectRecord): Promise<void> => {
    running.add(textOfKey(key));
    bytes += record.state.length;
    try {
      const result = await job.save(key, record);
      counts[result === "unchanged" || result === "skipped" ? result : "imported"] += 1;
      done += 1;
      job.onProgress(done, total);
    } catch (error) {
      failure ??= { error, line };
    }
    running.delete(textOfKey(key));
    bytes -= record.state.length;
    wake();
  };
  try {
    for await (const { key, number, record } of readLines(spool.blocks(), job, job)) {
      await waitWhile(
        () => running.size >= WINDOW.states || bytes >= WINDOW.bytes || running.has(textOfKey(key)),
      );
      if (failure !== undefined) break;
      void save(number, key, record);
    }
  } finally {
    await waitWhile(() => running.size > 0);
  }
  if (failure === undefined) return counts;
  const { error, line } = failure;
  if (error instanceof RollcallError && error !== job.signal?.reason)
    error.message += ` The import stopped at line ${line}, after ${done} of ${total} states. It is safe to repeat.`;
  throw error;
}
