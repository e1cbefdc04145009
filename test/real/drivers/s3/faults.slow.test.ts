import { afterEach, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import type { ObjectStore, StoreRequest } from "../../../../src/features/objects/store.ts";
import { s3Objects } from "../../../../src/s3.ts";
import { idOf, read, recordOf, take } from "../../../contract/objects-store/fixture.ts";
import { eventually } from "../../../support/eventually.ts";
import { type S3Fault, S3Server } from "../../../support/servers/s3-server.ts";

const ID = idOf("home");
const FILE = "rollcall/list/objects/home";

const NOTHING = Buffer.alloc(0);

let server: S3Server;
let store: ObjectStore;
beforeEach(async () => {
  server = await S3Server.start();
  store = open();
});
afterEach(() => server[Symbol.asyncDispose]());

function open(): ObjectStore {
  return s3Objects({ client: server.client(), bucket: server.bucket });
}

/** Injects a fault into the object's next requests with this method. */
function failNext(method: string, fault: S3Fault, times = 1): void {
  let left = times;
  server.fault = (asked, name) => {
    if (asked !== method || name !== FILE || left === 0) return undefined;
    left -= 1;
    return fault;
  };
}

/** Adds an alarm entry whose object does not exist. */
function addEntry(shard: number, atMs: number, key = "gone"): void {
  server.files.set(`rollcall/list/alarms/${shard}/${`${atMs}`.padStart(16, "0")}/${key}/1.1`, NOTHING);
}

const alarms = () => [...server.files.keys()].filter((name) => name.includes("/alarms/"));

test("an S3 save with a lost response is confirmed by reading the file back", async () => {
  const { turn } = await take(store, ID);
  failNext("PUT", "lost");
  expect(await store.save(ID, turn, 1, recordOf("saved"))).toBe("saved");
  expect(await read(store, ID)).toBe("saved");
});

test("an S3 save whose response is lost fails as unconfirmed if another client takes ownership before the retry", async () => {
  const { turn } = await take(store, ID);
  failNext("PUT", "lost");
  let writes = 0;
  let readByOther: string | undefined;
  server.before = async (method, name) => {
    if (method === "PUT" && name === FILE) writes += 1;
    // The S3 client retries by itself, and the next owner claims the object before that retry.
    if (writes === 2 && readByOther === undefined) {
      readByOther = "(reading)";
      readByOther = await read(open(), ID);
    }
  };
  const saving = store.save(ID, turn, 1, recordOf("saved"));
  await expect(saving).rejects.toThrow("did not confirm the save");
  expect(readByOther).toBe("saved");
  expect(await store.save(ID, turn, 1, recordOf("saved"))).toBe("superseded");
});

test("taking ownership of an object in S3 succeeds even if the write's response is lost", async () => {
  failNext("PUT", "lost");
  const { turn } = await take(store, ID);
  expect(await store.save(ID, turn, 1, recordOf("mine"))).toBe("saved");
});

test("conflicting S3 writes are retried", async () => {
  failNext("PUT", "conflict", 2);
  const { turn } = await take(store, ID);
  failNext("PUT", "conflict", 2);
  expect(await store.save(ID, turn, 1, recordOf("mine"))).toBe("saved");
});

test("each save of an active durable object's state costs one S3 request", async () => {
  const { turn } = await take(store, ID);
  server.requests.length = 0;
  for (let seq = 1; seq <= 3; seq += 1) await store.save(ID, turn, seq, recordOf(`${seq}`));
  expect(server.requests).toEqual([`PUT ${FILE}`, `PUT ${FILE}`, `PUT ${FILE}`]);
});

test("the error for an unusable S3 bucket names the bucket and the reason", async () => {
  const wrong = s3Objects({ client: server.client(), bucket: "other" });
  await expect(wrong.claim(ID, undefined)).rejects.toThrow(
    "The S3 bucket other could not be used: NoSuchBucket: NoSuchBucket was asked for.",
  );
});

test("an S3 server that ignores conditional writes is refused", async () => {
  server.ignoresConditions = true;
  await expect(store.claim(ID, undefined)).rejects.toThrow("ignores If-Match or If-None-Match");
  server.ignoresConditions = false;
  await take(store, ID);
});

test("scanning S3 for due alarms keeps the index entry of an alarm that is still being saved", async () => {
  const { turn } = await take(store, ID);
  let before: unknown;
  server.before = async (method, name) => {
    if (method === "PUT" && name === FILE) before = [alarms().length, await open().due("list", 7, 10, 10)];
  };
  await store.save(ID, turn, 1, recordOf("x", 5));
  expect(before).toEqual([1, []]);
  expect(await store.due("list", 7, 10, 10)).toEqual([{ key: "home", atMs: 5 }]);
});

test("scanning S3 for due alarms removes the stale index entry of a rescheduled alarm", async () => {
  const { turn } = await take(store, ID);
  await store.save(ID, turn, 1, recordOf("x", 5));
  const [left = ""] = alarms();
  await store.save(ID, turn, 2, recordOf("x", 9));
  await eventually(() => !server.files.has(left));
  server.files.set(left, Buffer.alloc(0));
  expect(await store.due("list", 7, 10, 10)).toEqual([{ key: "home", atMs: 9 }]);
  expect(alarms()).toHaveLength(1);
});

test("the S3 object store finds due alarms beyond the first page of a bucket listing", async () => {
  for (let index = 0; index < 40; index += 1) addEntry(7, index);
  const { turn } = await take(store, ID);
  await store.save(ID, turn, 1, recordOf("x", 2_000));
  expect(await store.due("list", 7, 3_000, 10)).toEqual([{ key: "home", atMs: 2_000 }]);
  expect(alarms()).toHaveLength(1);
});

test("a throttled S3 write is retried", async () => {
  store = s3Objects({ client: server.client({ maxAttempts: 1 }), bucket: server.bucket });
  const { turn } = await take(store, ID);
  failNext("PUT", "throttled");
  expect(await store.save(ID, turn, 1, recordOf("mine"))).toBe("saved");
});

test("a former owner cannot recreate a deleted object, even if S3 ignores If-Match", async () => {
  server.ignoresIfMatchOfMissing = true;
  const { turn } = await take(store, ID);
  expect(await store.save(ID, turn, 1, recordOf("first"))).toBe("saved");
  server.files.delete(FILE);
  expect(await store.save(ID, turn, 2, recordOf("late"))).toBe("superseded");
  expect([...server.files.keys()]).toEqual(["rollcall/conditions"]);
});

describe("deadlines", () => {
  const METHODS = {
    claim: (_turn: bigint, request: StoreRequest) => store.claim(ID, undefined, request),
    save: (turn: bigint, request: StoreRequest) => store.save(ID, turn, 2, recordOf("x"), request),
    due: (_turn: bigint, request: StoreRequest) => store.due("list", 7, 10, 10, request),
    dueShards: (_turn: bigint, request: StoreRequest) => store.dueShards?.("list", 10, request),
  };

  test.each([
    ["claim", "silent"],
    ["claim", "stalled"],
    ["save", "silent"],
    ["due", "silent"],
    ["dueShards", "stalled"],
  ] as const)(
    "the S3 object store's %s() method rejects at its deadline and closes its connection when the server is %s",
    async (method, fault) => {
      const { turn } = await take(store, ID);
      let isAsked = false;
      server.fault = () => {
        isAsked = true;
        return fault;
      };
      const deadline = new AbortController();
      const asking = METHODS[method](turn, { timeoutMs: 60_000, signal: deadline.signal });
      await eventually(() => isAsked);
      deadline.abort(new Error("too late"));
      await expect(asking).rejects.toThrow("too late");
      await eventually(() => server.openRequests === 0);
    },
  );

  test("the S3 store repeats its startup check of the bucket if it gets no reply", async () => {
    server.fault = (method) => (method === "PUT" ? "silent" : undefined);
    const request = { timeoutMs: 100, signal: new AbortController().signal };
    await expect(store.claim(ID, undefined, request)).rejects.toThrow("did not answer within 100 ms");
    server.fault = () => undefined;
    await take(store, ID);
  });

  test("loading a large state from S3 extends its deadline while data is still arriving", async () => {
    await store.save(ID, (await take(store, ID)).turn, 1, recordOf("x".repeat(100_000)));
    let isProgressing = (): boolean => false;
    const extendWhile = (given: () => boolean): void => {
      isProgressing = given;
    };
    await store.claim(ID, undefined, {
      timeoutMs: 60_000,
      signal: new AbortController().signal,
      extendWhile,
    });
    expect([isProgressing(), isProgressing()]).toEqual([true, false]);
  });

  test("many S3 requests under one deadline cause no MaxListeners warning", async () => {
    const warnings: string[] = [];
    const note = ({ name }: Error): void => void warnings.push(name);
    process.on("warning", note);
    onTestFinished(() => void process.off("warning", note));
    for (let index = 0; index < 40; index += 1) addEntry(7, index);
    await store.due("list", 7, 100, 100);
    expect(warnings).not.toContain("MaxListenersExceededWarning");
  });
});

describe("unexpected replies", () => {
  test.each([
    [200, "proxy page"],
    [404, "proxy 404"],
  ] as const)("the S3 store treats a proxy's HTML page with status %i as an error", async (_, fault) => {
    const { turn } = await take(store, ID);
    server.fault = () => fault;
    const unusable = "The S3 bucket bucket could not be used";
    await expect(store.claim(ID, undefined)).rejects.toThrow(unusable);
    await expect(store.save(ID, turn, 1, recordOf("x"))).rejects.toThrow(unusable);
    await expect(open().save(ID, turn, 1, recordOf("x"))).rejects.toThrow(unusable);
    await expect(store.due("list", 7, 10, 10)).rejects.toThrow(unusable);
    await expect(store.dueShards?.("list", 10)).rejects.toThrow(unusable);
  });

  const BYTES = { transformToByteArray: async () => new Uint8Array(1) };
  test.each([
    ["without a body", { ETag: '"a"' }, "no body"],
    ["whose body is a plain string", { ETag: '"a"', Body: "text" }, "no body"],
    ["without an ETag", { Body: BYTES }, "no ETag"],
    [
      "shorter than its Content-Length",
      { ETag: '"a"', Body: BYTES, ContentLength: 2 },
      "1 bytes instead of 2",
    ],
  ])("the S3 object store rejects a malformed GetObject response: one %s", async (_label, reply, message) => {
    const odd = s3Objects({ client: { send: async () => reply } as never, bucket: "a" });
    await expect(odd.claim(ID, undefined)).rejects.toThrow(message);
  });

  test.each([
    ["that is truncated without a continuation token", { IsTruncated: true }, "incomplete"],
    [
      "that repeats its continuation token",
      { IsTruncated: true, NextContinuationToken: "same" },
      "incomplete",
    ],
    ["with an entry that has no key", { Contents: [{}] }, "has the name undefined"],
    ["with a URL-encoded key", { Contents: [{ Key: "rollcall%2Flist" }] }, 'has the name "rollcall%2Flist"'],
  ])("the S3 object store rejects a malformed bucket listing: one %s", async (_label, reply, message) => {
    const odd = s3Objects({ client: { send: async () => reply } as never, bucket: "a" });
    await expect(odd.due("list", 7, 10, 10)).rejects.toThrow(message);
  });

  test.each<[string, (text: string) => string]>([
    ["is empty", () => ""],
    ["contains unrelated JSON", () => "{}\n"],
    ["lacks its version field", (text) => text.replace('"version":1,', "")],
    ["has a numeric fencing token", (text) => text.replace(/"turn":"\d+"/, '"turn":1')],
    ["belongs to another object", (text) => text.replace("home", "Home")],
  ])("a corrupt S3 state file does not affect other objects: the file %s", async (_what, damage) => {
    const [{ turn }, other] = [await take(store, ID), await take(store, idOf("other"))];
    await store.save(ID, turn, 1, recordOf("x", 5));
    await store.save(idOf("other"), other.turn, 1, recordOf("x", 6));
    const damaged = Buffer.from(damage(`${server.files.get(FILE)}`));
    server.files.set(FILE, damaged);
    const message = `The file ${FILE} in the S3 bucket bucket is damaged`;
    await expect(store.claim(ID, undefined)).rejects.toThrow(message);
    await expect(store.save(ID, turn, 2, undefined)).rejects.toThrow(message);
    expect(await store.due("list", 7, 10, 10)).toEqual([{ key: "other", atMs: 6 }]);
    await expect(store.due("list", 7, 6, 10)).rejects.toThrow(message);
    expect(await store.list?.("list", { prefix: "", limit: 10 })).toMatchObject({
      keys: ["other"],
      unreadable: [expect.stringContaining(message)],
    });
    expect(server.files.get(FILE)).toBe(damaged);
  });
});

describe("prefixes that servers normalize", () => {
  async function setAlarm(prefix: string, key: string): Promise<ObjectStore> {
    const prefixed = s3Objects({ client: server.client(), bucket: server.bucket, prefix });
    await prefixed.save(idOf(key), (await take(prefixed, idOf(key))).turn, 1, recordOf("x", 5));
    return prefixed;
  }

  test('the S3 store treats "/shop/" and "shop/" as different key prefixes', async () => {
    await setAlarm("shop/", "plain");
    const slashed = await setAlarm("/shop/", "slashed");
    expect(await slashed.due("list", 7, 10, 10)).toEqual([{ key: "slashed", atMs: 5 }]);
    expect([...server.files.keys()].filter((name) => name.includes("~check"))).toEqual([]);
  });

  test("the S3 store reports an error when listing alarms if the server has altered its key prefix", async () => {
    server.nameOf = (name) => name.replace(" ", "+");
    const prefixed = await setAlarm("my shop/", "home");
    expect(await read(prefixed, ID)).toBe("x");
    await expect(prefixed.dueShards?.("list", 10)).rejects.toThrow(
      'changes names with the prefix "my shop/"',
    );
  });
});

describe("finding the shards with due alarms", () => {
  const FAR_MS = 1_000_000;
  const DUE = [0, 1, 10, 77, 500, 999, 1_023];

  /** @returns the shards that `dueShards` reports, and the number of requests that it made */
  async function search(farOf: (shard: number) => number): Promise<{ found: number[]; requests: number }> {
    for (let shard = 0; shard < 1_024; shard += 1)
      for (let index = 0; index < farOf(shard); index += 1) addEntry(shard, FAR_MS + index);
    for (const shard of DUE) addEntry(shard, 5);
    const found = [...((await store.dueShards?.("list", FAR_MS)) ?? [])].sort((one, other) => one - other);
    return { found, requests: server.requests.length };
  }

  test("the S3 object store scans up to 1,000 scheduled alarms with a single request", async () => {
    server.files.set("rollcall/list/alarms/3/", Buffer.alloc(0));
    expect(await search((shard) => shard % 2)).toEqual({ found: DUE, requests: 1 });
  });

  test("the S3 object store scans 5,000 scheduled alarms with fewer than ten requests", async () => {
    const { found, requests } = await search(() => 5);
    expect(found).toEqual(DUE);
    expect(requests).toBeLessThan(10);
  });

  test("the S3 alarm scan skips thousands of far-future alarms in a few requests", async () => {
    const { found, requests } = await search((shard) => (shard === 0 || shard === 2 ? 5_000 : 0));
    expect(found).toEqual(DUE);
    expect(requests).toBeLessThan(8);
  });

  test("the S3 object store scans 100,000 scheduled alarms without listing them all", async () => {
    const { found, requests } = await search(() => 100);
    expect(found).toEqual(expect.arrayContaining(DUE));
    expect(requests).toBe(3);
    expect(await store.due("list", 600, FAR_MS, 1_000)).toEqual([]);
    expect(server.requests).toHaveLength(4);
  });

  test("the S3 alarm scan misses no due alarm in an unsorted listing", async () => {
    server.sortsLists = false;
    expect((await search(() => 2)).found).toEqual(expect.arrayContaining(DUE));
    for (let index = 0; index < 100; index += 1) addEntry(7, FAR_MS + index);
    await store.save(ID, (await take(store, ID)).turn, 1, recordOf("x", 5));
    expect(await store.due("list", 7, 10, 10)).toEqual([{ key: "home", atMs: 5 }]);
  });

  test("the S3 store finds the one due alarm among 1,001 alarms set in the far future", async () => {
    for (let index = 0; index < 1_001; index += 1) addEntry(7, 1e300, `never-${index}`);
    await store.save(ID, (await take(store, ID)).turn, 1, recordOf("x", 1_800_000_000_000));
    expect(await store.dueShards?.("list", 2e12)).toContain(7);
    expect(await store.due("list", 7, 2e12, 10)).toHaveLength(1);
  });
});

const CLIENT = { send: async () => ({}) };

test.each([
  [{ bucket: "a" }, "s3Objects.client"],
  [{ client: CLIENT, bucket: "" }, "s3Objects.bucket"],
  [{ client: CLIENT, bucket: "a", region: "x" }, 'Unknown option "region"'],
])("s3Objects rejects the invalid options %j", (options, message) => {
  expect(() => s3Objects(options as never)).toThrow(message);
});
