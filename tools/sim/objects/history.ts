import type { Outcome } from "../../../src/kernel/errors.ts";
import type { Violation } from "../violation.ts";
import { IN_ORDER, KEPT, ONCE, ONE_OWNER, READS_ARE_FRESH, READS_LAST, REFUSED, RINGS } from "./rules.ts";

/** One entry that somebody asked an object to keep. */
export interface Entry {
  readonly key: string;
  readonly text: string;
  /** Who asked: a node, from its start to its end. */
  readonly caller: string;
  /** By a named call, which may have been made several times. */
  readonly named: boolean;
  readonly isAlarm: boolean;
  /** Asked for by another object. */
  readonly isNested?: boolean;
  begun: number;
  /** Calls that are under way, or whose caller is no more. */
  open: number;
  readonly answers: Set<"done" | Outcome>;
}

type Fail = (rule: string, seen: string) => Violation;

/** What was asked for, and what came of it: compared with what the objects keep in the end. */
export class ObjectHistory {
  readonly #entries = new Map<string, Entry>();
  /** By key, all that anybody has read. */
  readonly #read = new Map<string, Set<string>>();
  readonly #tokens = new Map<string, bigint>();
  readonly #isStrict: boolean;
  readonly #fail: Fail;

  /** @param isStrict whether there is one owner at any instant */
  constructor(isStrict: boolean, fail: Fail) {
    this.#isStrict = isStrict;
    this.#fail = fail;
  }

  ask(asked: Omit<Entry, "begun" | "open" | "answers">): Entry {
    const entry: Entry = this.#entries.get(asked.text) ?? {
      ...asked,
      begun: 0,
      open: 0,
      answers: new Set(),
    };
    entry.open += 1;
    this.#entries.set(entry.text, entry);
    return entry;
  }

  answered(entry: Entry, answer: "done" | Outcome): void {
    entry.open -= 1;
    entry.answers.add(answer);
  }

  /** A call has begun to add it. @returns how often that has happened */
  begins(text: string, token: bigint | undefined): number {
    const entry = this.#entries.get(text);
    if (entry === undefined) return 0;
    entry.begun += 1;
    if (entry.begun > 1 && !entry.named && !entry.isAlarm)
      this.#fail(ONCE, `${text} began ${entry.begun} times`);
    if (token === undefined || !this.#isStrict) return entry.begun;
    const highest = this.#tokens.get(entry.key) ?? 0n;
    if (token < highest)
      this.#fail(ONE_OWNER, `${text} began with token ${token}, after one with ${highest}`);
    this.#tokens.set(entry.key, token);
    return entry.begun;
  }

  /** What a strict object must show to whoever begins to read it now: what anybody was told of it. */
  known(key: string): readonly string[] {
    const read = [...(this.#read.get(key) ?? [])];
    if (!this.#isStrict) return [];
    for (const entry of this.#entries.values())
      if (entry.key === key && entry.answers.has("done") && !entry.isAlarm) read.push(entry.text);
    return read;
  }

  /** @param known when the read began */
  read(key: string, entries: readonly string[], known: readonly string[]): void {
    const missing = known.find((text) => !entries.includes(text));
    if (missing !== undefined)
      this.#fail(READS_ARE_FRESH, `${missing} is not in ${key}: ${entries.join(" ")}`);
    const read = this.#read.get(key) ?? new Set();
    for (const text of entries) read.add(text);
    this.#read.set(key, read);
  }

  /** @param kept what the object has in the end */
  check(key: string, kept: readonly string[]): void {
    const places = new Map(kept.map((text, place) => [text, place] as const));
    const list = `${key}: ${kept.join(" ")}`;
    if (places.size < kept.length) this.#fail(ONCE, `an entry is twice in ${list}`);
    const last = new Map<string, { readonly text: string; readonly place: number }>();
    for (const entry of this.#entries.values()) {
      if (entry.key !== key) continue;
      const { answers, caller, isAlarm, isNested = false, named, open, text } = entry;
      const place = places.get(text);
      if (answers.has("done") && place === undefined)
        this.#fail(isAlarm ? RINGS : KEPT, `${text} is not in ${list}`);
      const isRefused = open === 0 && !answers.has("done") && !answers.has("unknown");
      if (isRefused && place !== undefined) this.#fail(REFUSED, `${text} (${[...answers]}) is in ${list}`);
      // One that was given up may begin late.
      if (isAlarm || isNested || named || place === undefined || !answers.has("done")) continue;
      const before = last.get(caller);
      if (before !== undefined && before.place > place)
        this.#fail(IN_ORDER, `${text} stands before ${before.text} in ${list}`);
      last.set(caller, { text, place });
    }
    const gone = [...(this.#read.get(key) ?? [])].find((text) => !places.has(text));
    if (gone !== undefined) this.#fail(READS_LAST, `${gone} was read, and is not in ${list}`);
  }
}
