import { randomBytes } from "node:crypto";
import {
  closeSync,
  constants,
  fstatSync,
  linkSync,
  lstatSync,
  openSync,
  readFileSync,
  unlinkSync,
  writeFileSync,
} from "node:fs";
import { userInfo } from "node:os";
import { join } from "node:path";
import { z } from "zod";
import { messageOf, UnauthorizedError } from "../../kernel/errors/errors.ts";

/** Returns the key for the next handshake. */
export type ReadKey = () => string;

/** As for a cluster's secret. */
const MIN_KEY_CHARS = 8;
export const EXPECTED_KEY = `a key of at least ${MIN_KEY_CHARS} characters`;
/** Trimming also removes the byte order mark and the line break that an editor adds. */
export const keySchema = z.string().trim().min(MIN_KEY_CHARS);

/**
 * No variable decides where the key is, because cron, pm2 and a shell set them differently. `/dev/shm` comes first, because the
 * services of systemd and the containers of a pod share it, like the port, while each may have its own `/tmp`.
 */
const FOLDERS = ["/dev/shm", "/tmp"];

/** Any account can put a link or a named pipe into these folders. */
const READ_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;

/** For a process that can keep no file. Its own nodes still find each other. */
let processKey: string | undefined;

/**
 * Returns the key that the processes of this account share through a file. Each handshake reads the file again, so old and new
 * nodes still agree after a cleanup of the system has deleted it.
 *
 * The first call throws `UnauthorizedError` if the file is unsafe.
 */
export function accountKey(folders?: readonly string[]): ReadKey {
  let last: { readonly uid: number | undefined; readonly key: string } | undefined;
  return () => {
    const uid = last?.uid ?? process.geteuid?.();
    // Windows has no uid, and protects the files in a user's profile.
    const paths = (folders ?? (uid === undefined ? [userInfo().homedir] : FOLDERS))
      .map((folder) => join(folder, `rollcall-${uid ?? "bus"}.key`))
      .filter(runtimeAllows);
    try {
      const path = paths.find(isPresent) ?? paths.find(create);
      processKey ??= randomKey();
      last = { uid, key: path === undefined ? (last?.key ?? processKey) : readKeyFile(path, uid) };
    } catch (error) {
      // A running node keeps its key, as it must after `process.setuid()`.
      if (last === undefined) throw error;
    }
    return last.key;
  };
}

function randomKey(): string {
  return randomBytes(32).toString("base64url");
}

/** Without `--allow-all`, Deno shows the files in `/dev`, but opens none. */
function runtimeAllows(path: string): boolean {
  try {
    closeSync(openSync(path, READ_FLAGS));
    return true;
  } catch (error) {
    return !(error instanceof Error && error.name === "NotCapable");
  }
}

function isPresent(path: string): boolean {
  try {
    return lstatSync(path, { throwIfNoEntry: false }) !== undefined;
  } catch {
    // The folder's mode, or Node's `--permission`, hides it.
    return false;
  }
}

/** @returns true if the file exists now. Of several processes, one links its complete file, and all read that one. */
function create(path: string): boolean {
  const draft = `${path}.${randomKey()}`;
  try {
    writeFileSync(draft, `${randomKey()}\n`, { flag: "wx", mode: 0o600 });
    linkSync(draft, path);
  } catch {
    // Another process was faster, or the folder cannot be written.
  }
  if (isPresent(draft)) unlinkSync(draft);
  return isPresent(path);
}

function readKeyFile(path: string, uid: number | undefined): string {
  let file: number | undefined;
  try {
    file = openSync(path, READ_FLAGS);
    const stats = fstatSync(file);
    if (uid !== undefined && stats.uid !== uid) throw new Error("it belongs to another account");
    if (uid !== undefined && (stats.mode & 0o077) !== 0) throw new Error("other accounts have access to it");
    const { data } = keySchema.safeParse(readFileSync(file, "utf8"));
    if (data === undefined) throw new Error(`it does not contain ${EXPECTED_KEY}`);
    return data;
  } catch (cause) {
    throw new UnauthorizedError(
      `Cannot use ${path} as the key of the embedded bus: ${messageOf(cause)}. Delete the file, so that the next node makes a new one, or give all nodes the same ROLLCALL_BUS_KEY.`,
      { cause },
    );
  } finally {
    if (file !== undefined) closeSync(file);
  }
}
