import { type FileHandle, mkdtemp, open, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** Input up to this size stays in memory. Larger input is written and read in blocks of this size. */
const BLOCK_BYTES = 1_048_576;

/** Keeps a stream of bytes, so that it can be read more than once. */
export class Spool implements AsyncDisposable {
  #chunks: Buffer[] = [];
  #bufferedBytes = 0;
  #file: FileHandle | undefined;
  #folder: string | undefined;

  async append(chunk: string | Uint8Array): Promise<void> {
    // This copies bytes too, because the source may reuse its buffer.
    const bytes = Buffer.from(chunk);
    this.#chunks.push(bytes);
    this.#bufferedBytes += bytes.length;
    if (this.#bufferedBytes < BLOCK_BYTES) return;
    this.#file ??= await this.#open();
    await this.#file.writeFile(Buffer.concat(this.#chunks.splice(0)));
    this.#bufferedBytes = 0;
  }

  async *blocks(): AsyncGenerator<Buffer> {
    for (let position = 0; this.#file !== undefined; ) {
      const { buffer, bytesRead } = await this.#file.read(
        Buffer.allocUnsafe(BLOCK_BYTES),
        0,
        BLOCK_BYTES,
        position,
      );
      if (bytesRead === 0) break;
      position += bytesRead;
      yield buffer.subarray(0, bytesRead);
    }
    yield Buffer.concat(this.#chunks);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#file?.close();
    await this.#remove();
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
