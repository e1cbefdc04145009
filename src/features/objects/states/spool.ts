import { type FileHandle, mkdtemp, open, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LimitExceededError, messageOf } from "../../../kernel/errors/errors.ts";

/** Input up to this size stays in memory. Larger input is written and read in blocks of this size. */
const BLOCK_BYTES = 1_048_576;
/** What stays in memory, outside the heap, if the temporary folder is missing, read-only or full. The longest line fits. */
const MAX_MEMORY_BYTES = 128 * 1_048_576;

/** Keeps a stream of bytes, so that it can be read more than once. */
export class Spool implements AsyncDisposable {
  readonly #maxBytes: number;
  #bytes = 0;
  // The bytes are in this order: the blocks in the file, those that it did not take, and the block that is being filled.
  #blocksInFile = 0;
  readonly #blocksInMemory: Buffer[] = [];
  #block = Buffer.allocUnsafe(BLOCK_BYTES);
  #file: FileHandle | undefined;
  #folder: string | undefined;
  #fileProblem: string | undefined;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** @throws LimitExceededError */
  async append(chunk: string | Uint8Array): Promise<void> {
    const bytes = typeof chunk === "string" ? Buffer.from(chunk) : chunk;
    if (this.#bytes + bytes.length > this.#maxBytes) {
      const what = "Nothing was imported, because the input is too large";
      throw new LimitExceededError("inputBytes", this.#maxBytes, what, `inputBytes is ${this.#maxBytes}`);
    }
    for (let from = 0; from < bytes.length; ) {
      const at = this.#bytes % BLOCK_BYTES;
      const part = bytes.subarray(from, from + BLOCK_BYTES - at);
      this.#block.set(part, at);
      from += part.length;
      this.#bytes += part.length;
      if (at + part.length === BLOCK_BYTES) await this.#keepBlock();
    }
  }

  async *blocks(): AsyncGenerator<Buffer> {
    for (
      let position = 0, end = this.#blocksInFile * BLOCK_BYTES;
      this.#file !== undefined && position < end;
    ) {
      const size = Math.min(BLOCK_BYTES, end - position);
      const { buffer, bytesRead } = await this.#file.read(Buffer.allocUnsafe(size), 0, size, position);
      if (bytesRead === 0) throw new Error("The temporary file of the import was cut short.");
      position += bytesRead;
      yield buffer.subarray(0, bytesRead);
    }
    yield* this.#blocksInMemory;
    yield this.#block.subarray(0, this.#bytes % BLOCK_BYTES);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#file?.close();
    await this.#remove();
  }

  async #keepBlock(): Promise<void> {
    if (this.#fileProblem === undefined)
      try {
        this.#file ??= await this.#open();
        await this.#file.writeFile(this.#block);
        this.#blocksInFile += 1;
        return;
      } catch (error) {
        this.#fileProblem = messageOf(error);
      }
    if (this.#blocksInMemory.push(this.#block) * BLOCK_BYTES > MAX_MEMORY_BYTES) {
      const what = `Nothing was imported, because the temporary folder ${tmpdir()} cannot take the input: ${this.#fileProblem}. Set TMPDIR to a writable folder with enough room, or pass the input through jq -c . and split it`;
      throw new LimitExceededError(
        "importMemoryBytes",
        MAX_MEMORY_BYTES,
        what,
        `at most ${MAX_MEMORY_BYTES / 1_048_576} MiB stay in memory`,
      );
    }
    this.#block = Buffer.allocUnsafe(BLOCK_BYTES);
  }

  async #open(): Promise<FileHandle> {
    this.#folder = await mkdtemp(join(tmpdir(), "rollcall-import-"));
    const file = await open(join(this.#folder, "lines"), "wx+", 0o600);
    // An open file stays usable without its name, and a killed process then leaves no states behind.
    await this.#remove();
    return file;
  }

  async #remove(): Promise<void> {
    // Windows may refuse while the file is open.
    if (this.#folder !== undefined)
      await rm(this.#folder, { recursive: true, force: true }).catch(() => undefined);
  }
}
