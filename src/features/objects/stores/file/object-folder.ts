import { join } from "node:path";
import { messageOf } from "../../../../kernel/errors/errors.ts";
import { tryParseJson } from "../../../../kernel/text/json.ts";
import { looseFields } from "../../../../kernel/validation/unknown-fields.ts";
import type { ObjectRecord } from "../../store.ts";
import { DamagedError, damaged } from "../damage.ts";
import type { EncodedId } from "../id.ts";
import { codeOf, contentOf, hashOf, namesIn, removeFiles, renameFile, writeNewFile } from "./disk.ts";
import { type Mark, markName, readMarks, stateName } from "./mark.ts";

/** Limit on repeated listings. A folder that is listed during a rename may show no mark file or two, but not this often in a row. */
const MAX_LISTINGS = 100;

/** Room for the largest state that a store must accept, plus the header line. */
const MAX_FILE_BYTES = 65 * 2 ** 20;

/** Room for the header line with the longest type and key. */
const HEADER_BYTES = 8_192;

/** Errors that one object's files can cause. Others, such as too many open files, say nothing about the object. */
const DAMAGE_CODES: readonly unknown[] = ["ENOTDIR", "EISDIR", "ELOOP", "ENXIO", "EACCES", "EIO"];

const ACCESS_HINT = "Check that it is a folder, and that this user may read it and its files.";

export interface Listing {
  readonly mark: Mark;
  readonly names: readonly string[];
}

/** A state file: type, key and version as a line of JSON, then the state. */
interface StateFile {
  /** The key as JSON, from `encodeId`. */
  readonly key: string;
  readonly version: number;
  readonly state: Uint8Array;
}

/** The folder of one object, with its mark file and state file. Validates everything that it reads. */
export class ObjectFolder {
  readonly path: string;
  /** The hash of the key. */
  readonly name: string;
  readonly #onStep: (() => void) | undefined;

  /** @param onStep called whenever the disk has answered a read, write or rename */
  constructor(typeFolder: string, name: string, onStep?: () => void) {
    this.#onStep = onStep;
    this.path = join(typeFolder, name);
    this.name = name;
  }

  /**
   * @returns undefined if the object was never claimed
   * @throws DamagedError
   */
  async list(): Promise<Listing | undefined> {
    let count = 0;
    for (let listings = 0; listings < MAX_LISTINGS; listings += 1) {
      const names = await this.#checkedRead(namesIn(this.path));
      if (names === undefined) return undefined;
      const [mark, ...others] = readMarks(names);
      if (mark !== undefined && others.length === 0) return { mark, names };
      count = mark === undefined ? 0 : 1 + others.length;
    }
    throw this.#damaged(`it must have one valid file whose name begins with "mark,", and has ${count}`);
  }

  /** @returns false if another writer has replaced the former mark */
  replaceMark(former: Mark, mark: Mark): Promise<boolean> {
    return renameFile(this.path, markName(former), markName(mark)).finally(this.#onStep);
  }

  /** @returns the name of the file */
  async writeState(
    id: EncodedId,
    turn: bigint,
    seq: number,
    { state, version }: ObjectRecord,
  ): Promise<string> {
    const parts = [Buffer.from(`${JSON.stringify({ ...id, version })}\n`), state];
    for (let attempt = 0; ; attempt += 1) {
      const name = stateName(turn, seq, attempt);
      if (await writeNewFile(join(this.path, name), parts).finally(this.#onStep)) return name;
    }
  }

  /**
   * @param name the state file that a mark refers to
   * @returns undefined if a later save has replaced the file
   * @throws DamagedError
   */
  async readState(name: string, firstBytes?: number): Promise<StateFile | undefined> {
    const content = await this.#checkedRead(contentOf(join(this.path, name), MAX_FILE_BYTES, firstBytes));
    if (content === undefined) {
      // A save removes the old state file only after the mark has stopped referring to it.
      if ((await this.list())?.mark.state !== name) return undefined;
      throw this.#damaged(`the file ${name} is missing`);
    }
    const file = content === "irregular" ? undefined : parseState(content);
    if (file === undefined) throw this.#damaged(`${name} is not a file that Rollcall wrote`);
    if (hashOf(file.key) !== this.name) throw this.#damaged(`${name} belongs to the key ${file.key}`);
    return file;
  }

  /**
   * @returns the key as JSON, or undefined if the object has no state
   * @throws DamagedError
   */
  async readKey(): Promise<string | undefined> {
    for (let listings = 0; listings < MAX_LISTINGS; listings += 1) {
      const state = (await this.list())?.mark.state;
      if (state === undefined) return undefined;
      const file = await this.readState(state, HEADER_BYTES);
      if (file !== undefined) return file.key;
    }
    throw new Error(`The object in ${this.path} is saved too often to be read.`);
  }

  /** Removes the state file of a failed save. If in doubt, leaves it for the next save to remove. Never rejects. */
  async discardState(name: string): Promise<void> {
    const listing = await this.list().catch(() => undefined);
    if (listing !== undefined && listing.mark.state !== name) await removeFiles(this.path, [name]);
  }

  #damaged(fault: string): DamagedError {
    return damaged(`The folder ${this.path}`, fault);
  }

  async #checkedRead<T>(step: Promise<T>): Promise<T> {
    try {
      return await step.finally(this.#onStep);
    } catch (error) {
      if (!DAMAGE_CODES.includes(codeOf(error))) throw error;
      throw new DamagedError(`The folder ${this.path} cannot be read (${messageOf(error)}). ${ACCESS_HINT}`, {
        cause: error,
      });
    }
  }
}

function parseState(content: Buffer): StateFile | undefined {
  const end = content.indexOf("\n");
  if (end < 0) return undefined;
  const { key, version } = looseFields<"key" | "version">(tryParseJson(content.toString("utf8", 0, end)));
  if (typeof key !== "string" || typeof version !== "number") return undefined;
  return { key, version, state: content.subarray(end + 1) };
}
