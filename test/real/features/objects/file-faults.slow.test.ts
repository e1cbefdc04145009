import { execFileSync } from "node:child_process";
import { type Dir, mkdirSync } from "node:fs";
import fs, { type FileHandle } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import type { ObjectStore } from "../../../../src/features/objects/store.ts";
import { fileObjects } from "../../../../src/index.ts";
import { idOf, read, recordOf, take } from "../../../contract/objects-store/fixture.ts";
import { fakeRealClock } from "../../../support/clocks/fake-real-clock.ts";

const HOME = idOf("home");
const OTHER = idOf("other");
const real = { ...fs };

let folder: string;
let store: ObjectStore;
beforeEach(async () => {
  folder = await fs.mkdtemp(join(tmpdir(), "rollcall-objects-"));
  store = fileObjects(folder);
});
afterEach(async () => {
  restore();
  await fs.rm(folder, { recursive: true });
});

function restore(): void {
  vi.restoreAllMocks();
  syncBuiltinESMExports();
}

/** Replaces a function of `node:fs/promises` for the store too. */
function replace<K extends "open" | "opendir" | "rename" | "rm" | "writeFile">(
  name: K,
  stub: (typeof fs)[K],
): void {
  vi.spyOn(fs, name).mockImplementation(stub as never);
  syncBuiltinESMExports();
}

function failWith(code: string): () => Promise<never> {
  return () => Promise.reject(Object.assign(new Error(`${code} was asked for`), { code }));
}

/** Changes each file handle that is opened with these flags. */
function changeHandles(flags: string, change: (handle: FileHandle) => void): void {
  replace("open", async (path, given, mode) => {
    const handle = await real.open(path, given, mode);
    if (given === flags) change(handle);
    return handle;
  });
}

async function filesNamed(start: string): Promise<readonly string[]> {
  const paths = await fs.readdir(folder, { recursive: true });
  return paths.filter((path) => basename(path).startsWith(start)).map((path) => join(folder, path));
}

interface Files {
  readonly mark: string;
  readonly state: string;
  readonly object: string;
}

/** Saves `HOME` with an alarm at 5, and `OTHER` with one at 6. @returns the files of `HOME` */
async function saveBoth(): Promise<Files> {
  await store.save(HOME, (await take(store, HOME)).turn, 1, recordOf("home", 5));
  const [[mark = ""], [state = ""]] = [await filesNamed("mark"), await filesNamed("state")];
  await store.save(OTHER, (await take(store, OTHER)).turn, 1, recordOf("other", 6));
  return { mark, state, object: dirname(mark) };
}

async function swap(path: string, make: (path: string) => unknown): Promise<void> {
  await fs.rm(path, { recursive: true });
  await make(path);
}

test("the file store reports too many open files as a store error, not as corruption", async () => {
  await saveBoth();
  replace("open", failWith("EMFILE"));
  await expect(store.read?.(HOME)).rejects.toMatchObject({ code: "EMFILE" });
  await expect(store.due("list", 7, 10, 10)).rejects.toMatchObject({ code: "EMFILE" });
  await expect(store.list?.("list", { prefix: "", limit: 10 })).rejects.toMatchObject({ code: "EMFILE" });
});

test("a file store read restarts if a save replaces the file that it was about to open", async () => {
  await saveBoth();
  replace("open", async (...given) => {
    restore();
    await store.save(HOME, 1n, 2, recordOf("later", 5));
    return real.open(...given);
  });
  expect(Buffer.from((await store.read?.(HOME))?.state ?? []).toString()).toBe("later");
});

test("a paginated file store listing continues after its directory handle is closed", async () => {
  const keys = [..."abcdefghijkl"];
  await Promise.all(
    keys.map(async (key) => store.save(idOf(key), (await take(store, idOf(key))).turn, 1, recordOf(key))),
  );
  const first = await store.list?.("list", { prefix: "", limit: 1 });
  const cursors = [first?.next];
  for (let limit = 2; limit <= 9; limit += 1)
    cursors.push((await store.list?.("list", { prefix: "", limit }))?.next);
  const [rest] = await Promise.all(
    cursors.map((after) => store.list?.("list", { prefix: "", limit: 20, after })),
  );
  expect([...(first?.keys ?? []), ...(rest?.keys ?? [])].sort()).toEqual(keys);
});

describe("a paginated listing of the objects in a file store", () => {
  const handles = new Set<Dir>();
  const list = (limit: number, after?: string) => store.list?.("list", { prefix: "", limit, after });

  beforeEach(async () => {
    const ids = [..."abcdefghijkl"].map((key) => idOf(key));
    await Promise.all(ids.map(async (id) => store.save(id, (await take(store, id)).turn, 1, recordOf("x"))));
    handles.clear();
    replace("opendir", async (...given) => {
      const handle = await real.opendir(...given);
      const close = handle.close.bind(handle);
      handles.add(handle);
      vi.spyOn(handle, "close").mockImplementation(() => {
        handles.delete(handle);
        return promisify<void>(close)();
      });
      return handle;
    });
  });

  test("the file store keeps one directory handle open while paginating, and closes it after the last page", async () => {
    const first = await list(5);
    const second = await list(5, first?.next);
    expect(handles.size).toBe(1);
    expect(await list(5, second?.next)).toMatchObject({ next: undefined });
    expect(handles.size).toBe(0);
  });

  test("the file store closes its directory handle when listing its objects fails", async () => {
    await expect(list(5, "0".repeat(64))).rejects.toThrow("Start it again");
    replace("open", failWith("EMFILE"));
    await expect(list(1)).rejects.toMatchObject({ code: "EMFILE" });
    expect(handles.size).toBe(0);
  });

  test("the file store keeps at most eight directory handles of abandoned listings, for one minute", async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    onTestFinished(() => void vi.useRealTimers());
    fakeRealClock();
    await list(1);
    await list(1);
    expect(handles.size).toBe(1);
    for (let limit = 2; limit <= 10; limit += 1) await list(limit);
    vi.advanceTimersByTime(59_999);
    expect(handles.size).toBe(8);
    vi.advanceTimersByTime(1);
    expect(handles.size).toBe(0);
  });
});

describe("corrupt files in the file store", () => {
  test.each<[string, (files: Files) => Promise<unknown>, string]>([
    ["a missing state file", ({ state }) => fs.rm(state), "state-1-1-0 is missing"],
    ["an empty state file", ({ state }) => fs.truncate(state), "not a file that Rollcall wrote"],
    [
      "a state file truncated in its first line",
      ({ state }) => fs.truncate(state, 20),
      "not a file that Rollcall wrote",
    ],
    [
      "garbage in the state file",
      ({ state }) => fs.writeFile(state, "\0\0\n\0"),
      "not a file that Rollcall wrote",
    ],
    [
      "unrelated JSON in the state file",
      ({ state }) => fs.writeFile(state, "null\n"),
      "not a file that Rollcall wrote",
    ],
    ["a 1 GiB state file", ({ state }) => fs.truncate(state, 2 ** 30), "not a file that Rollcall wrote"],
    [
      "another object's state file",
      ({ state }) => fs.writeFile(state, '{"key":"1","version":1}\n'),
      "belongs to",
    ],
    ["a folder as the state file", ({ state }) => swap(state, fs.mkdir), "not a file that Rollcall wrote"],
    [
      "a named pipe as the state file",
      ({ state }) => swap(state, () => execFileSync("mkfifo", [state])),
      "not a file",
    ],
    ["a symlink loop as the state file", ({ state }) => swap(state, () => fs.symlink(state, state)), "ELOOP"],
    ["a missing commit marker", ({ mark }) => fs.rm(mark), "and has 0"],
    [
      "a changed commit marker",
      ({ mark }) => fs.rename(mark, mark.replace("mark,1", "mark,01")),
      "and has 0",
    ],
    [
      "a second commit marker",
      ({ mark }) => fs.copyFile(mark, mark.replace("mark,1", "mark,2")),
      "and has 2",
    ],
    [
      "a file in place of the folder",
      ({ object }) => swap(object, () => fs.writeFile(object, "")),
      "ENOTDIR",
    ],
  ])(
    "file store corruption (%s) affects only one object, and the error names its folder",
    async (_what, damage, fault) => {
      const files = await saveBoth();
      await damage(files);
      const message = new RegExp(`^The folder ${files.object} .*${fault}`);
      await expect(store.claim(HOME, undefined)).rejects.toThrow(message);
      expect(await read(store, OTHER)).toBe("other");
      expect(await store.due("list", 7, 10, 1)).toEqual([{ key: "other", atMs: 6 }]);
      await expect(store.due("list", 7, 6, 10)).rejects.toThrow(message);
      expect(await store.list?.("list", { prefix: "", limit: 10 })).toMatchObject({
        keys: ["other"],
        unreadable: [expect.stringContaining(files.object)],
      });
      // Deletes the folder, as the error message advises.
      await fs.rm(files.object, { recursive: true });
      expect(await store.due("list", 7, 6, 10)).toEqual([]);
      expect(await read(store, HOME)).toBeUndefined();
    },
  );

  test("the file store ignores unrelated files", async () => {
    const { object } = await saveBoth();
    const [alarms = ""] = await filesNamed("alarms");
    for (const name of [".DS_Store", "mark,x,y", `${basename(object)},x,y`])
      for (const place of [object, alarms]) await fs.writeFile(join(place, name), "");
    expect(await store.due("list", 7, 10, 10)).toHaveLength(2);
    expect(await read(store, HOME)).toBe("home");
  });

  test("the file store rebuilds a missing alarm index entry when it loads a durable object", async () => {
    await saveBoth();
    for (const alarms of await filesNamed("alarms")) await fs.rm(alarms, { recursive: true });
    await take(store, HOME);
    expect(await store.due("list", 7, 10, 10)).toEqual([{ key: "home", atMs: 5 }]);
  });

  test("the file store still loads durable objects when its alarm index folder is unreadable", async () => {
    await saveBoth();
    for (const alarms of await filesNamed("alarms")) await swap(alarms, () => fs.writeFile(alarms, ""));
    expect(await store.dueShards?.("list", 10)).toEqual([7]);
    expect(await read(store, HOME)).toBe("home");
  });

  test("a copy of an idle file store opens in another folder, with its alarms", async () => {
    await saveBoth();
    const copy = `${folder}-copy`;
    await fs.cp(folder, copy, { recursive: true });
    await swap(folder, () => undefined);
    folder = copy;
    expect(await fileObjects(copy).due("list", 7, 10, 10)).toHaveLength(2);
    expect(await read(fileObjects(copy), HOME)).toBe("home");
  });
});

describe("a failed save", () => {
  const full = failWith("ENOSPC");
  test.each<[string, () => void]>([
    ["writing the state", () => changeHandles("wx", (handle) => Object.assign(handle, { writeFile: full }))],
    ["syncing the state", () => changeHandles("wx", (handle) => Object.assign(handle, { sync: full }))],
    ["writing the alarm entry", () => replace("writeFile", full)],
    ["renaming the commit marker", () => replace("rename", full)],
  ])("a file store save removes its new state file if %s fails", async (_what, fillDisk) => {
    const { turn } = await take(store, HOME);
    await store.save(HOME, turn, 1, recordOf("first"));
    const before = await filesNamed("state");
    fillDisk();
    await expect(store.save(HOME, turn, 2, recordOf("second", 5))).rejects.toThrow("ENOSPC");
    expect(await filesNamed("state")).toEqual(before);
    restore();
    expect(await read(store, HOME)).toBe("first");
  });

  test("the file store keeps the new state if the final rename succeeds but reports an error", async () => {
    const { turn } = await take(store, HOME);
    replace("rename", (from, to) => real.rename(from, to).then(failWith("EIO")));
    await expect(store.save(HOME, turn, 1, recordOf("first"))).rejects.toThrow("EIO");
    restore();
    expect(await read(store, HOME)).toBe("first");
  });
});

test("a failed attempt to take ownership of a new object leaves no folder in the file store", async () => {
  replace("writeFile", failWith("ENOSPC"));
  await expect(store.claim(HOME, undefined)).rejects.toThrow("ENOSPC");
  expect(await filesNamed("new-")).toEqual([]);
});

test("a file store request past its deadline changes nothing", async () => {
  const request = { timeoutMs: 1, signal: AbortSignal.abort(new Error("too late")) };
  await expect(store.claim(HOME, undefined, request)).rejects.toThrow("too late");
  expect(await fs.readdir(folder)).toEqual([]);
});

test("the file store extends a request's deadline only for its own progress", async () => {
  const checks: (() => boolean)[] = [];
  const request = {
    timeoutMs: 5_000,
    signal: new AbortController().signal,
    extendWhile: (check: () => boolean) => void checks.push(check),
  };
  await store.claim(OTHER, undefined, request);
  await store.save(HOME, (await take(store, HOME)).turn, 1, recordOf("home"), request);
  expect(checks.map((check) => check())).toEqual([true, true]);
  await take(store, HOME);
  expect(checks.map((check) => check())).toEqual([false, false]);
});

test("the file store handles the file system errors of Windows", async () => {
  const refuse = failWith("EPERM");
  changeHandles("r", (handle) => Object.assign(handle, { sync: refuse }));
  replace("rename", (from, to) =>
    real.rename(from, to).catch((error) => (error.code === "ENOTEMPTY" ? refuse() : Promise.reject(error))),
  );
  // Another program has the file open.
  replace("rm", failWith("EBUSY"));
  await Promise.all([take(store, HOME), take(store, HOME), take(store, HOME)]);
  const { turn } = await take(store, HOME);
  for (const seq of [1, 2]) expect(await store.save(HOME, turn, seq, recordOf(`${seq}`, 5))).toBe("saved");
  expect(await read(store, HOME)).toBe("2");
});

describe("the file store's search for shards (groups of objects) with due alarms", () => {
  test("the file store's search for due alarms opens only existing folders when there are few objects", async () => {
    const opened: string[] = [];
    replace("opendir", (path, options) => {
      opened.push(basename(String(path)));
      return real.opendir(path, options);
    });
    expect(await store.dueShards?.("list", 10)).toEqual([]);
    await saveBoth();
    expect(await store.dueShards?.("list", 10)).toEqual([7]);
    expect(opened.filter((name) => name.startsWith("alarms"))).toEqual(["alarms-7"]);
  });

  test("the file store's search for due alarms extends its deadline only while it makes progress", async () => {
    const typeFolder = dirname((await saveBoth()).object);
    for (let index = 0; index < 1_000; index += 1) mkdirSync(join(typeFolder, `object-${index}`));
    let isProgressing = (): boolean => false;
    const found = await store.dueShards?.("list", 10, {
      timeoutMs: 5_000,
      signal: new AbortController().signal,
      extendWhile(given) {
        isProgressing = given;
      },
    });
    expect(found).toEqual([7]);
    expect([isProgressing(), isProgressing()]).toEqual([true, false]);
  });
});
