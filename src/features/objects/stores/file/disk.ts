import { createHash } from "node:crypto";
import { constants, type Dir } from "node:fs";
import { mkdir, mkdtemp, open, opendir, readdir, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { looseFields } from "../../../../kernel/validation/unknown-fields.ts";

/** States may contain secrets, so only the user who runs the program can read them. */
const FOLDER_MODE = 0o700;
const FILE_MODE = 0o600;

/** Non-blocking, as opening a named pipe would block one of the four threads that file operations share. Windows lacks the flag. */
const READ_FLAGS = constants.O_RDONLY | (constants.O_NONBLOCK ?? 0);

type Reason = "ENOENT" | "EEXIST" | "EPERM" | "EISDIR";

export function codeOf(error: unknown): unknown {
  return looseFields<"code">(error).code;
}

/** Returns a hash that is a valid file name on any file system, including case-insensitive ones. */
export function hashOf(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}

/** @returns undefined if the operation failed with one of these error codes */
async function ignoreCodes<T>(step: Promise<T>, ...reasons: readonly Reason[]): Promise<T | undefined> {
  try {
    return await step;
  } catch (error) {
    if (reasons.some((reason) => reason === codeOf(error))) return undefined;
    throw error;
  }
}

/** @returns undefined if there is no such folder */
export async function namesIn(folder: string): Promise<readonly string[] | undefined> {
  return ignoreCodes(readdir(folder), "ENOENT");
}

/** @returns undefined if there is no such folder */
export function openFolder(folder: string): Promise<Dir | undefined> {
  return ignoreCodes(opendir(folder, { bufferSize: 256 }), "ENOENT");
}

/** @returns the names in a folder, none if it is missing, or undefined if there are more than `max` */
export async function fewNamesIn(folder: string, max: number): Promise<ReadonlySet<string> | undefined> {
  const names = new Set<string>();
  for await (const { name } of (await openFolder(folder)) ?? []) {
    if (names.size === max) return undefined;
    names.add(name);
  }
  return names;
}

/** True if the folder exists and is not empty. Reads at most one name. */
export async function hasEntries(folder: string): Promise<boolean> {
  const entries = await ignoreCodes(opendir(folder, { bufferSize: 1 }), "ENOENT");
  if (entries === undefined) return false;
  try {
    return (await entries.read()) !== null;
  } finally {
    await entries.close();
  }
}

/**
 * @param firstBytes reads only this much
 * @returns undefined if there is no such file; `irregular` if it is a folder, a pipe or a device, or too large
 */
export async function contentOf(
  file: string,
  maxBytes: number,
  firstBytes?: number,
): Promise<Buffer | "irregular" | undefined> {
  const handle = await ignoreCodes(open(file, READ_FLAGS), "ENOENT");
  if (handle === undefined) return undefined;
  try {
    const stats = await handle.stat();
    if (!stats.isFile() || stats.size > maxBytes) return "irregular";
    if (firstBytes === undefined) return await handle.readFile();
    const { buffer, bytesRead } = await handle.read(Buffer.allocUnsafe(Math.min(firstBytes, stats.size)));
    return buffer.subarray(0, bytesRead);
  } finally {
    await handle.close();
  }
}

/** @returns false if the source file does not exist */
export async function renameFile(folder: string, former: string, name: string): Promise<boolean> {
  const renaming = rename(join(folder, former), join(folder, name)).then(() => true);
  return (await ignoreCodes(renaming, "ENOENT")) ?? false;
}

/** Creates an empty file, unless it already exists. */
export async function touchFile(file: string): Promise<void> {
  await writeFile(file, "", { flag: "a", mode: FILE_MODE });
}

/**
 * Writes a file, and syncs it to the disk. If that fails, as on a full disk, it removes what it wrote.
 *
 * @returns false if the file already exists
 */
export async function writeNewFile(file: string, parts: readonly Uint8Array[]): Promise<boolean> {
  const handle = await ignoreCodes(open(file, "wx", FILE_MODE), "EEXIST");
  if (handle === undefined) return false;
  try {
    try {
      for (const part of parts) await handle.writeFile(part);
      await handle.sync();
    } finally {
      await handle.close();
    }
  } catch (error) {
    await discard(file);
    throw error;
  }
  return true;
}

/** Syncs a folder's entries to the disk. Does nothing on Windows, which refuses to open or to sync a folder. */
export async function syncFolder(folder: string): Promise<void> {
  const handle = await ignoreCodes(open(folder, "r"), "EISDIR");
  if (handle === undefined) return;
  try {
    await ignoreCodes(handle.sync(), "EPERM");
  } finally {
    await handle.close();
  }
}

/**
 * Coalesces folder syncs. All requests that arrive during one sync share the next, which helps when many new objects are in the
 * same folder.
 */
export class SharedSyncs {
  readonly #running = new Map<string, Promise<void>>();
  readonly #next = new Map<string, Promise<void>>();

  sync(folder: string): Promise<void> {
    const next = this.#next.get(folder) ?? this.#syncAfterRunning(folder);
    this.#next.set(folder, next);
    return next;
  }

  /** Starts a new sync after the running one, which may have begun before the caller's file existed. */
  async #syncAfterRunning(folder: string): Promise<void> {
    // A failure of the previous sync is reported to its own callers.
    await this.#running.get(folder)?.catch(() => undefined);
    const running = syncFolder(folder);
    this.#next.delete(folder);
    this.#running.set(folder, running);
    try {
      await running;
    } finally {
      if (this.#running.get(folder) === running) this.#running.delete(folder);
    }
  }
}

/** Atomically creates a folder with one empty file in it, so that it is never seen empty. Does nothing if the folder exists. */
export async function makeFolderWith(name: string, folder: string, syncs: SharedSyncs): Promise<void> {
  const parent = dirname(folder);
  await makeFolder(parent, syncs);
  const draft = await mkdtemp(join(parent, "new-"));
  try {
    await writeFile(join(draft, name), "", { mode: FILE_MODE });
    await rename(draft, folder);
  } catch (error) {
    await discard(draft);
    // If another writer was faster, the code depends on the system: EEXIST, ENOTEMPTY, or EPERM on Windows.
    if ((await namesIn(folder)) === undefined) throw error;
  }
}

/** Creates a folder and any missing parents, and syncs their directory entries to the disk. */
export async function makeFolder(folder: string, syncs: SharedSyncs): Promise<void> {
  const first = await mkdir(folder, { recursive: true, mode: FOLDER_MODE });
  if (first === undefined) return;
  for (let created = folder; created.length >= first.length; created = dirname(created))
    await syncs.sync(dirname(created));
}

/** Removes files that are not needed any more. Never rejects. */
export async function removeFiles(folder: string, names: readonly string[]): Promise<void> {
  for (const name of names) await discard(join(folder, name));
}

/** Removes a path and ignores errors. A file that is locked, for example by a virus scanner, must not fail a successful save. */
function discard(path: string): Promise<void> {
  return rm(path, { force: true, recursive: true }).catch(() => undefined);
}
