import type { FileHandle } from "node:fs/promises";
import { basename, dirname, join, relative } from "node:path";
import { expect, test, vi } from "vitest";
import type { ObjectStore } from "../../../../../src/features/objects/store.ts";
import {
  hasEntries,
  hashOf,
  SharedSyncs,
  syncFolder,
} from "../../../../../src/features/objects/stores/file/disk.ts";
import { fileObjects } from "../../../../../src/features/objects/stores/file.ts";
import { TAKES_ANY_KEY } from "../../../../../src/features/objects/stores/id.ts";
import { idOf, read, recordOf, take } from "../../../../contract/objects-store/fixture.ts";
import { settle } from "../states/states-fakes.ts";
import { failWith, realFs, replaceFs, temporaryFolder } from "./store-fakes.ts";

const HOME = idOf("home");
const ALL = { prefix: "", limit: 10 };

/** Opens a file store whose syncs and renames are logged. The syncs do not reach the disk. */
async function setUp() {
  const root = await temporaryFolder();
  const type = join(root, "store", hashOf("list"));
  const object = join(type, hashOf('"home"'));
  const names = new Map([
    [root, "parent"],
    [type, "type"],
    [object, "object"],
  ]);
  const log: string[] = [];
  const handles: FileHandle[] = [];
  const hooks: Partial<Record<"open" | "rename", () => Promise<unknown>>> = {};
  const runHook = async (name: keyof typeof hooks): Promise<void> => {
    const hook = hooks[name];
    delete hooks[name];
    await hook?.();
  };
  replaceFs("open", async (path, ...rest) => {
    await runHook("open");
    const handle = await realFs.open(path, ...rest);
    handles.push(handle);
    return Object.assign(handle, {
      sync: async () => void log.push(`sync ${names.get(`${path}`) ?? basename(`${path}`)}`),
    });
  });
  replaceFs("rename", async (from, to) => {
    await runHook("rename");
    log.push(`rename ${names.get(`${to}`) ?? "mark"}`);
    return realFs.rename(from, to);
  });
  const store = fileObjects(join(root, "store")) as Required<ObjectStore>;
  const stateFiles = async () => (await realFs.readdir(object)).filter((name) => name.startsWith("state"));
  /** Claims `HOME` and saves it, with an alarm at 5. */
  const put = async (text: string) => store.save(HOME, (await take(store, HOME)).turn, 1, recordOf(text, 5));
  return { handles, hooks, log, object, put, root, stateFiles, store, type };
}

test("the file store fsyncs a state file before committing it, and the changed folders before replying", async () => {
  const { log, store } = await setUp();
  const stepsOf = (work: Promise<unknown>) => work.then(() => log.splice(0).join(", "));
  const save = (seq: number) => stepsOf(store.save(HOME, 1n, seq, recordOf("x", 5)));
  expect(await stepsOf(take(store, HOME))).toBe("sync store, sync parent, rename object, rename mark");
  expect(await save(1)).toBe(
    "sync state-1-1-0, sync type, sync alarms-7, rename mark, sync object, sync type",
  );
  expect(await save(2)).toBe("sync state-1-2-0, rename mark, sync object");
  expect(await save(2)).toBe("sync object");
  expect(await stepsOf(take(store, HOME))).toBe("rename mark, sync object");
});

test("only the file store's user can read its files and folders", async () => {
  const { put, root } = await setUp();
  await put("secret");
  const paths = await realFs.readdir(root, { recursive: true });
  const modes = await Promise.all(
    paths.map(async (path) => (await realFs.stat(join(root, path))).mode.toString(8)),
  );
  expect(modes.sort()).toEqual([...Array(3).fill("100600"), ...Array(4).fill("40700")]);
});

test("the file store closes every file that it opens, also after errors", async () => {
  const { handles, object, put, store } = await setUp();
  await put("first");
  await Promise.all([store.read(HOME), store.list("list", ALL), store.due("list", 7, 10, 10)]);
  await realFs.truncate(join(object, "state-1-1-0"), 2 ** 30);
  await expect(store.read(HOME)).rejects.toThrow("is damaged");
  await expect(store.save(HOME, 1n, 2, { ...recordOf(""), state: 1 as never })).rejects.toThrow();
  expect(new Set(handles.map(({ fd }) => fd))).toEqual(new Set([-1]));
});

test.each([
  ["is empty", async () => null, false],
  ["has a file", async () => ({}), true],
  ["cannot be read", failWith("EIO"), "EIO"],
])(
  "the file store's search for due alarms closes its handle of a folder that %s",
  async (_label, read, result) => {
    const close = vi.fn();
    replaceFs("opendir", async () => ({ read, close }));
    expect(await hasEntries("alarms").catch(({ code }) => code)).toBe(result);
    expect(close).toHaveBeenCalledOnce();
  },
);

test("the file store still finds shards with due alarms if it cannot list the object type's folder", async () => {
  const { store, type } = await setUp();
  const opened: string[] = [];
  const gate = settle();
  replaceFs("opendir", async (path) => {
    if (path === type) return failWith("EIO")();
    opened.push(relative(type, `${path}`));
    await gate;
    return failWith(/-(0|1023)$/.test(`${path}`) ? "EIO" : "ENOENT")();
  });
  const atOnce = gate.then(() => opened.length);
  expect([await store.dueShards("list", 0), await atOnce]).toEqual([[0, 1_023], 16]);
  expect(opened).toEqual(Array.from({ length: 1_024 }, (_, shard) => `alarms-${shard}`));
});

test("claiming an object in the file store starts over if another process saves it before the state is read", async () => {
  const { hooks, put, store } = await setUp();
  await put("first");
  hooks.open = () => put("second");
  expect(await take(store, HOME)).toEqual({ turn: 4n, record: recordOf("second", 5) });
});

test("a file store save is refused, and leaves no file, if a new owner claims the object before the commit", async () => {
  const { hooks, put, stateFiles, store } = await setUp();
  await put("first");
  hooks.rename = () => take(store, HOME);
  expect(await store.save(HOME, 1n, 2, recordOf("late"))).toBe("superseded");
  expect([await stateFiles(), await read(store, HOME)]).toEqual([["state-1-1-0"], "first"]);
});

test("a file store save that races with its own retry leaves only one state file", async () => {
  const { hooks, put, stateFiles, store } = await setUp();
  await put("first");
  const save = () => store.save(HOME, 1n, 2, recordOf("second"));
  hooks.rename = save;
  expect([await save(), await stateFiles(), await read(store, HOME)]).toEqual([
    "saved",
    ["state-1-2-1"],
    "second",
  ]);
});

test("a file store save does not rewrite its state file if an older save commits just before it", async () => {
  const { hooks, put, stateFiles, store } = await setUp();
  await put("first");
  hooks.rename = () => store.save(HOME, 1n, 2, recordOf("second"));
  expect([await store.save(HOME, 1n, 3, recordOf("third")), await stateFiles()]).toEqual([
    "saved",
    ["state-1-3-0"],
  ]);
});

test("file store scans lose neither the key nor the alarm of an object that is saved concurrently", async () => {
  const { hooks, put, store } = await setUp();
  await put("first");
  hooks.open = () => put("second");
  expect(await store.list("list", ALL)).toEqual({ keys: ["home"], unreadable: [] });
  hooks.open = () => put("third");
  expect(await store.due("list", 7, 10, 10)).toEqual([]);
  expect(await store.due("list", 7, 10, 10)).toEqual([{ key: "home", atMs: 5 }]);
});

test.each<[string, (store: Required<ObjectStore>) => Promise<unknown>, string]>([
  ["claim", (store) => store.claim(HOME, undefined), "1000 tries failed"],
  ["save", (store) => store.save(HOME, 1n, 5_000, undefined), "1000 tries failed"],
  ["read", (store) => store.read(HOME), "1000 tries failed"],
  ["listing", (store) => store.list("list", ALL), "is saved too often to be read"],
])(
  "a file store %s fails instead of retrying forever if other processes keep changing the object",
  async (_label, run, problem) => {
    const { put, store } = await setUp();
    await put("first");
    let seq = 0;
    replaceFs("readdir", async () => [`mark,1,${++seq},0,,state-1-${seq}-0`]);
    for (const name of ["open", "rename"] as const) replaceFs(name, failWith("ENOENT"));
    await expect(run(store)).rejects.toThrow(problem);
  },
);

test.each([
  ["retries a read while an object's folder briefly has no commit marker", 99, [], "fulfilled"],
  [
    "retries a read while an object's folder briefly has two commit markers",
    99,
    ["mark,1,0,0,,", "mark,2,0,0,,"],
    "fulfilled",
  ],
  [
    "fails a read if an object's commit marker is still invalid after 100 attempts",
    100,
    ["mark,1,1,0,,other"],
    "rejected",
  ],
])("the file store %s", async (_label, times, names, status) => {
  const { store } = await setUp();
  let listings = 0;
  replaceFs("readdir", async () => (++listings <= times ? names : ["mark,2,0,0,,"]));
  expect(await Promise.allSettled([store.read(HOME)])).toMatchObject([{ status }]);
  expect(listings).toBe(100);
});

test.each(["ENOTDIR", "EISDIR", "ELOOP", "ENXIO", "EACCES", "EIO"])(
  "the file store reports an object as damaged if reading its folder fails with %s",
  async (code) => {
    const { object, store } = await setUp();
    replaceFs("readdir", failWith(code));
    await expect(store.read(HOME)).rejects.toMatchObject({
      name: "DamagedError",
      cause: { code },
      message: expect.stringContaining(`${object} cannot be read (${code}). Check that it is a folder`),
    });
  },
);

test.each([
  '{"key":"\\"home\\"","version":"1"}\n',
  '{"key":1,"version":1}\n',
  '{"key":"\\"home\\"","version":1} ',
])("the file store reports a state file with the invalid header %j as damaged", async (content) => {
  const { object, put, store } = await setUp();
  await put("first");
  await realFs.writeFile(join(object, "state-1-1-0"), content);
  await expect(store.read(HOME)).rejects.toThrow(
    `The folder ${object} is damaged: state-1-1-0 is not a file that Rollcall wrote. Restore it from a backup`,
  );
});

test("the file store can list an object whose key and state file both have the maximum size", async () => {
  const { root, store } = await setUp();
  const id = idOf('"'.repeat(511));
  await store.save(id, (await take(store, id)).turn, 1, recordOf("x"));
  const [file = ""] = (await realFs.readdir(root, { recursive: true })).filter(
    (path) => basename(path) === "state-1-1-0",
  );
  await realFs.truncate(join(root, file), 65 * 2 ** 20);
  expect(await store.list("list", ALL)).toMatchObject({ keys: [id.key] });
  await realFs.truncate(join(root, file), 65 * 2 ** 20 + 1);
  expect(await store.list("list", ALL)).toMatchObject({
    keys: [],
    unreadable: [expect.stringContaining(dirname(file))],
  });
});

test("a file store listing ends a page after scanning 2,000 objects, and resumes without reopening the folder", async () => {
  const { store } = await setUp();
  const names = Array.from({ length: 2_001 }, (_, index) => `${index}`.padStart(64, "0"));
  const entries = ["alarms-1", "new-x", ...names].map((name) => ({ name })).values();
  const close = vi.fn(async () => undefined);
  const opendir = vi.fn(async () => ({ read: async () => entries.next().value ?? null, close }));
  replaceFs("opendir", opendir);
  replaceFs("readdir", async () => ["mark,1,0,0,,"]);
  const { next } = await store.list("list", { prefix: "", limit: 100 });
  expect([next, close.mock.calls.length]).toEqual([names[1_999], 0]);
  expect(await store.list("list", { ...ALL, after: next })).toEqual({ keys: [], unreadable: [] });
  expect([opendir.mock.calls.length, close.mock.calls.length]).toEqual([1, 1]);
});

test("the file store starts no request whose deadline has passed", async () => {
  const { store } = await setUp();
  const request = { timeoutMs: 1, signal: AbortSignal.abort("too late") };
  const results = await Promise.allSettled([
    store.save(HOME, 1n, 1, undefined, request),
    store.due("list", 7, 1, 1, request),
    store.dueShards("list", 1, request),
    store.list("list", ALL, request),
    store.read(HOME, request),
  ]);
  expect(results).toEqual(Array(5).fill({ status: "rejected", reason: "too late" }));
  expect(TAKES_ANY_KEY in store).toBe(true);
});

test("the file store runs at most 64 requests at once", async () => {
  const { store } = await setUp();
  const gate = settle();
  const readdir = vi.fn(() => gate.then(failWith("ENOENT")));
  replaceFs("readdir", readdir);
  const atOnce = gate.then(() => readdir.mock.calls.length);
  await Promise.all(Array.from({ length: 65 }, () => store.read(HOME)));
  expect(await atOnce).toBe(64);
});

test("fsync requests that arrive during a folder's fsync are combined into one later fsync", async () => {
  const syncs: { resolve(result?: unknown): void; reject(error: Error): void }[] = [];
  const sync = () => new Promise((resolve, reject) => syncs.push({ resolve, reject }));
  replaceFs("open", async () => ({ sync, close: async () => undefined }));
  const shared = new SharedSyncs();
  const ended: string[] = [];
  const request = (name: string) =>
    shared.sync("folder").then(
      () => ended.push(name),
      () => ended.push(`${name} failed`),
    );
  const after = async (step: unknown) => settle().then(() => step && `${syncs.length}: ${ended}`);
  expect(await after(request("a"))).toBe("1: ");
  expect(await after([request("b"), request("c")])).toBe("1: ");
  expect(await after([syncs[0]?.reject(new Error("EIO"))])).toBe("2: a failed");
  expect(await after(request("d"))).toBe("2: a failed");
  expect(await after([syncs[1]?.resolve()])).toBe("3: a failed,b,c");
});

test("a folder sync is skipped only if the system cannot open folders", async () => {
  replaceFs("open", (code) => failWith(`${code}`)());
  await expect(syncFolder("EISDIR")).resolves.toBeUndefined();
  await expect(syncFolder("EIO")).rejects.toThrow("EIO");
});
