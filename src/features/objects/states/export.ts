import { CallFailedError, messageOf, TimeoutError } from "../../../kernel/errors/errors.ts";
import { quote } from "../../../kernel/errors/quote.ts";
import type { Key, KeyPage, ObjectRecord } from "../store.ts";
import { TOO_LARGE } from "./host-link.ts";

/** An export reads this many states at once, and fewer after it has met large ones. */
const WINDOW = { states: 32, bytes: 16 * 1_048_576 } as const;

type ReadResult = ObjectRecord | undefined | typeof TOO_LARGE;

interface ExportJob {
  readonly signal: AbortSignal | undefined;
  page(after: string | undefined): Promise<KeyPage>;
  read(key: Key, maxBytes: number | undefined): Promise<ReadResult>;
  format(key: Key, record: ObjectRecord): Promise<string>;
}

export async function* exportLines(job: ExportJob): AsyncGenerator<string, void, undefined> {
  const unreadable = new UnreadableStates();
  const read = (key: Key, maxBytes?: number): Promise<ReadResult> =>
    job.read(key, maxBytes).catch((error: unknown) => {
      // It may have waited behind large states. Alone, it has the whole time.
      if (error instanceof TimeoutError && maxBytes !== undefined) return TOO_LARGE;
      if (!(error instanceof CallFailedError)) throw error;
      unreadable.addFailure(error);
      return undefined;
    });
  let width = 1;
  let after: string | undefined;
  do {
    const page = await job.page(after);
    for (const reason of page.unreadable ?? []) unreadable.add(reason);
    for (const rest = [...page.keys]; rest.length > 0; ) {
      const keys = rest.splice(0, width);
      // Sizes are not known in advance, so a state that is far above its share of the window is read again, alone.
      const maxBytes = keys.length === 1 ? undefined : (2 * WINDOW.bytes) / keys.length;
      const results = await Promise.all(keys.map((key) => read(key, maxBytes)));
      let largest = 1;
      for (const [index, key] of keys.entries()) {
        const record = results[index] === TOO_LARGE ? await read(key) : results[index];
        // Without a record, the object was deleted after it was listed. If its host was lost instead, the read throws.
        if (typeof record !== "object") continue;
        largest = Math.max(largest, record.state.length);
        const line = await job.format(key, record).catch((error: unknown) => {
          job.signal?.throwIfAborted();
          unreadable.add(`Key ${quote(key)}: ${messageOf(error)}`);
        });
        if (line !== undefined) yield line;
      }
      width = Math.min(2 * width, WINDOW.states, Math.ceil(WINDOW.bytes / largest));
    }
    after = page.next;
  } while (after !== undefined);
  unreadable.throwIfAny();
}

/** More failed reads than this mean that the store is down, not that single objects are damaged. */
const MAX_FAILED_READS = 20;
const MAX_REASONS = 5;

/** Collects what an export had to leave out, so that one damaged object does not prevent the backup of the others. */
class UnreadableStates {
  readonly #reasons: string[] = [];
  #count = 0;
  #failures = 0;

  add(reason: string): void {
    this.#count += 1;
    if (this.#reasons.length < MAX_REASONS) this.#reasons.push(reason);
  }

  addFailure(error: Error): void {
    this.#failures += 1;
    if (this.#failures > MAX_FAILED_READS) throw error;
    this.add(error.message);
  }

  throwIfAny(): void {
    if (this.#count === 0) return;
    const what = this.#count === 1 ? "1 state" : `${this.#count} states`;
    throw new Error(`The export is incomplete: ${what} could not be read. ${this.#reasons.join(" ")}`);
  }
}
