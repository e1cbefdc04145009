import { readdirSync } from "node:fs";
import { mkdtemp, readdir, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { fileObjects, InvalidArgumentError } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { idOf, read, recordOf, take } from "../../../contract/objects-store/fixture.ts";
import { describeObjectStore } from "../../../contract/objects-store.contract.ts";
import { programOf } from "../../../programs/program.ts";
import { eventually } from "../../../support/eventually.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";

const WRITER = new URL("../../../support/objects/object-store-writer.ts", import.meta.url);
/** Few enough keys that the processes contend, and enough that each gets to save. */
const KEYS = ["one", "two", "three"];
const HOME = idOf("home", { shard: 0 });

const newFolder = (): Promise<string> => mkdtemp(join(tmpdir(), "rollcall-objects-"));

describeObjectStore("fileObjects", async () => {
  const folder = await newFolder();
  return {
    open: () => fileObjects(folder),
    [Symbol.asyncDispose]: () => rm(folder, { recursive: true }),
  };
});

describe("the file store on disk", () => {
  let folder: string;
  beforeEach(async () => {
    folder = await newFolder();
  });
  afterEach(() => rm(folder, { recursive: true }));

  const start = (...words: readonly (string | number)[]): OsProcess =>
    new OsProcess([programOf(WRITER), ...words.map(String)]);

  /** Checks that the folder has every acknowledged entry intact, and is still usable. */
  async function expectKept(place: string, key: string, lines: readonly string[]): Promise<void> {
    const store = fileObjects(place);
    const id = idOf(key, { shard: 0 });
    const { record, turn } = await take(store, id);
    const entries = record === undefined ? [] : Buffer.from(record.state).toString().split(",");
    const saved = lines.flatMap((line) => (line.startsWith(`saved ${key} `) ? [line.split(" ")[2]] : []));
    expect(entries).toEqual(expect.arrayContaining(saved));
    expect(new Set(entries).size).toBe(entries.length);
    for (const entry of entries) expect(entry).toMatch(/^\w+\/\d+\/\d$/);
    const due = await store.due("list", 0, Number.MAX_SAFE_INTEGER, 10);
    const alarms = due.filter((alarm) => alarm.key === key).map(({ atMs }) => atMs);
    expect(alarms).toEqual(record === undefined ? [] : [entries.length]);
    expect(await store.save(id, turn, 1, recordOf("after"))).toBe("saved");
    expect(await read(store, id)).toBe("after");
  }

  test("the file store keeps all acknowledged saves when killed at any disk operation", async () => {
    const whole = start(join(folder, "whole"), "whole", "home", 2);
    expect(await whole.ended()).toBe(0);
    const steps = Number(/ended after (\d+)/.exec(whole.stdout)?.[1]);
    expect(steps).toBeGreaterThan(50);
    const killed = start(folder, "killed", "home", 2, steps);
    expect([await killed.ended(), killed.stderr]).toEqual(["SIGKILL", ""]);
    const linesOf = (point: number) => killed.lines.filter((line) => line.startsWith(`saved home ${point}/`));
    expect([linesOf(1).length, linesOf(steps).length >= 3]).toEqual([0, true]);
    const points = Array.from({ length: steps }, (_, index) => index + 1);
    await Promise.all(points.map((point) => expectKept(join(folder, `${point}`), "home", linesOf(point))));
  });

  test("processes that share a file store lose nothing when killed repeatedly", async () => {
    const random = new SeededRandom("killed");
    const writers: OsProcess[] = [];
    const takePart = async (who: string): Promise<void> => {
      for (let life = 0; life < 3; life += 1) {
        const writer = start(folder, `${who}${life}`, KEYS.join(), 1_000_000);
        writers.push(writer);
        const lines = 10 + (random.u32() % 40);
        await eventually(() => writer.lines.length > lines || writer.hasEnded);
        expect(writer.stderr).toBe("");
        await writer.kill();
      }
    };
    await Promise.all(["a", "b", "c"].map(takePart));
    const lines = writers.flatMap((writer) => writer.lines);
    for (const key of KEYS) await expectKept(folder, key, lines);
  });

  test("the file store deletes old versions of a state", async () => {
    const store = fileObjects(folder);
    for (let round = 0; round < 5; round += 1) {
      const { turn } = await take(store, HOME);
      for (const seq of [1, 2, 3]) await store.save(HOME, turn, seq, recordOf("state"));
    }
    const files = await readdir(folder, { recursive: true, withFileTypes: true });
    const kinds = files.filter((file) => file.isFile()).map(({ name }) => name.split(/[,-]/)[0]);
    expect(kinds.sort()).toEqual(["mark", "state"]);
  });

  test("the file store leaves no index entries for cleared or rescheduled alarms", async () => {
    const store = fileObjects(folder);
    const { turn } = await take(store, HOME);
    const entries = async () => {
      const files = await readdir(folder, { recursive: true, withFileTypes: true });
      return files.filter((file) => file.parentPath.endsWith("alarms-0")).length;
    };
    for (let seq = 1; seq <= 6; seq += 2) {
      await store.save(HOME, turn, seq, recordOf("state", seq));
      expect(await store.due("list", 0, 100, 10)).toEqual([{ key: "home", atMs: seq }]);
      expect(await entries()).toBe(1);
      await store.save(HOME, turn, seq + 1, recordOf("state"));
    }
    expect(await store.due("list", 0, 100, 10)).toEqual([]);
    expect(await entries()).toBe(0);
  });

  test("the file store does not lose an alarm that is set and cleared during concurrent alarm scans", async () => {
    const stores = [fileObjects(folder), fileObjects(folder)] as const;
    let isOver = false;
    const look = async (): Promise<void> => {
      while (!isOver) await stores[1].due("list", 0, 100, 10);
    };
    const looking = Promise.all([look(), look()]);
    const { turn } = await take(stores[0], HOME);
    for (let seq = 1; seq <= 100; seq += 2) {
      await stores[0].save(HOME, turn, seq, recordOf("state", 5));
      expect(await stores[0].due("list", 0, 100, 10)).toEqual([{ key: "home", atMs: 5 }]);
      await stores[0].save(HOME, turn, seq + 1, recordOf("state"));
    }
    isOver = true;
    await looking;
  });

  test("the file store finds alarm entries written in an older format", async () => {
    const store = fileObjects(folder);
    const { turn } = await take(store, HOME);
    await store.save(HOME, turn, 1, recordOf("state", 5));
    const files = await readdir(folder, { recursive: true, withFileTypes: true });
    const entry = files.find((file) => file.parentPath.endsWith("alarms-0"));
    const alarms = entry?.parentPath ?? "";
    await rename(join(alarms, entry?.name ?? ""), join(alarms, entry?.name.split(",")[0] ?? ""));
    expect(await store.due("list", 0, 100, 10)).toEqual([{ key: "home", atMs: 5 }]);
  });

  test("the file store bounds its open files when many objects are loaded concurrently", async () => {
    const store = fileObjects(folder);
    const ids = Array.from({ length: 400 }, (_, index) => idOf(`${index}`, { shard: index % 10 }));
    const countOpen = (): number => readdirSync("/dev/fd").length;
    const before = countOpen();
    let most = before;
    const counting = setInterval(() => {
      most = Math.max(most, countOpen());
    }, 5);
    await Promise.all(ids.map((id) => take(store, id))).finally(() => clearInterval(counting));
    expect(most - before).toBeLessThan(ids.length / 2);
  });

  test("the file store reports an error if its path is invalid or its files are missing", async () => {
    for (const wrong of ["", "a\0b", 5, undefined])
      expect(() => fileObjects(wrong as string)).toThrow(InvalidArgumentError);
    const store = fileObjects(folder);
    await take(store, HOME);
    for (const file of await readdir(folder, { recursive: true, withFileTypes: true }))
      if (file.isFile()) await rm(join(file.parentPath, file.name));
    await expect(store.claim(HOME, undefined)).rejects.toThrow("is damaged");
  });
});
