import type { Dir } from "node:fs";
import type { Cancel } from "../../../../kernel/time/clock.ts";
import { realClock } from "../../../../kernel/time/real-clock.ts";
import type { Key, KeyPage, KeyQuery } from "../../store.ts";
import { DamagedError } from "../damage.ts";
import { decodeKey, hasPrefix } from "../id.ts";
import { openFolder } from "./disk.ts";
import { ObjectFolder } from "./object-folder.ts";

/** A page looks at no more objects than this, so that it stays cheap if few have a state or the prefix. */
const MAX_OBJECTS = 2_000;
const OBJECTS_AT_ONCE = 16;
/** How many folders stay open for their next page, and for how long. */
const OPEN = { max: 8, ms: 60_000 } as const;

const OBJECT_NAME = /^[\da-f]{64}$/;

/**
 * Lists keys in the order of the type's folder. Reading or sorting a million names for each page would take seconds, so the folder
 * stays open between pages. The cursor is the last name: if the folder was closed meanwhile, it is read again up to that name.
 * That works because the store never removes an object's folder.
 */
export class KeyLister {
  readonly #open = new Map<string, { readonly entries: Dir; readonly cancel: Cancel }>();

  async list(folder: string, { after, limit, prefix }: KeyQuery): Promise<KeyPage> {
    const entries = this.#take(`${folder} ${after}`) ?? (await openAfter(folder, after));
    if (entries === undefined) return { keys: [] };
    const keys: Key[] = [];
    const unreadable: string[] = [];
    const keyOf = (name: string): Promise<string | undefined> =>
      new ObjectFolder(folder, name).readKey().catch((error: unknown) => {
        if (!(error instanceof DamagedError)) throw error;
        unreadable.push(`The key of an object is unknown. ${error.message}`);
        return undefined;
      });
    let next: string | undefined;
    try {
      for (let seen = 0; keys.length < limit && seen < MAX_OBJECTS; ) {
        const wanted = Math.min(OBJECTS_AT_ONCE, limit - keys.length);
        const names = await nextNames(entries, wanted);
        seen += names.length;
        const found = (await Promise.all(names.map(keyOf))).flatMap((text) =>
          text ? [decodeKey(text)] : [],
        );
        keys.push(...found.filter((key) => hasPrefix(key, prefix)));
        next = names.length < wanted ? undefined : names.at(-1);
        if (next === undefined) break;
      }
    } catch (error) {
      await close(entries);
      throw error;
    }
    if (next === undefined) await close(entries);
    else this.#keep(`${folder} ${next}`, entries);
    return { keys, next, unreadable };
  }

  #keep(place: string, entries: Dir): void {
    void close(this.#take(place));
    const [oldest = ""] = this.#open.keys();
    if (this.#open.size >= OPEN.max) void close(this.#take(oldest));
    this.#open.set(place, { entries, cancel: realClock.after(OPEN.ms, () => void close(this.#take(place))) });
  }

  #take(place: string): Dir | undefined {
    const open = this.#open.get(place);
    this.#open.delete(place);
    open?.cancel();
    return open?.entries;
  }
}

async function openAfter(folder: string, after: string | undefined): Promise<Dir | undefined> {
  const entries = await openFolder(folder);
  if (entries === undefined || after === undefined) return entries;
  try {
    for (let entry = await entries.read(); entry !== null; entry = await entries.read())
      if (entry.name === after) return entries;
    throw new Error(
      `The listing cannot continue, because ${folder} does not have its last object. Start it again.`,
    );
  } catch (error) {
    await close(entries);
    throw error;
  }
}

async function nextNames(entries: Dir, count: number): Promise<readonly string[]> {
  const names: string[] = [];
  while (names.length < count) {
    const entry = await entries.read();
    if (entry === null) break;
    if (OBJECT_NAME.test(entry.name)) names.push(entry.name);
  }
  return names;
}

async function close(entries: Dir | undefined): Promise<void> {
  // In Bun 1.3, `close` returns no promise.
  await Promise.resolve(entries?.close()).catch(() => undefined);
}
