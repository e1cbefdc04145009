import { expect, test, vi } from "vitest";
import { NEAR_MS } from "../../../../src/features/objects/host/activation/alarm.ts";
import { StateChange } from "../../../../src/features/objects/host/states/state-change.ts";
import { StateRequests } from "../../../../src/features/objects/host/states/state-requests.ts";
import { FULL, NOT_OWNER, NOT_STARTED, STATES } from "../../../../src/features/objects/messages.ts";
import { shardOf } from "../../../../src/features/objects/shards.ts";
import type { ObjectRecord, ObjectStore } from "../../../../src/features/objects/store.ts";
import { StoreClient } from "../../../../src/features/objects/stores/client/store-client.ts";
import { pack, unpack } from "../../../../src/kernel/msgpack.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import type { Envelope } from "../../../../src/kernel/value.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { done, MIB, pidOf, settle } from "./states-fakes.ts";

const ID = { type: "cart", key: "k", shard: shardOf("cart", "k") };
const AGAIN = { kind: "again", shard: ID.shard };
const RECORD: ObjectRecord = { version: 1, alarmMs: undefined, state: Buffer.alloc(2_000) };
const OTHER = { ...RECORD, state: Buffer.of(1) };

/** A host on which everything succeeds until the test changes `is`. */
function fakeHost(store?: { [K in keyof ObjectStore]?: unknown }) {
  const clock = new VirtualClock();
  const is = { awaited: true, held: true, owner: true, accepting: true };
  const limits = { storeRequests: 8, storeBytes: MIB };
  const memory = { admitsStoreless: () => true };
  const host = {
    cluster: { clock, memory, messageLimit: { bytes: MIB }, exposeGauges: () => undefined },
    definition: { onAlarm: (() => undefined) as unknown },
    store: store && new StoreClient(store as ObjectStore, clock, new SeededRandom("1"), limits),
    ownsShard: () => is.owner,
    accepts: () => is.accepting,
    tokenOf: () => 9n,
    deactivate: vi.fn(),
  };
  const context = { isAwaited: () => is.awaited };
  const changeTo = (record: ObjectRecord | undefined, overwrite = true) =>
    new StateChange(host as never, ID, { kind: "change", key: "k", record, overwrite }, context as never);
  return { changeTo, clock, context, host, is };
}

const replyOf = (change: StateChange) => Promise.race([change.answered, settle().then(() => "no reply")]);

function runOn(change: StateChange, latest: ObjectRecord | undefined) {
  const activation = { saver: { latest }, turns: ["later call"] as unknown[], add: () => undefined };
  change.perform(activation as never);
  change.run();
  return activation;
}

const CHANGES = [
  ["a first state", undefined, RECORD, false, "changed"],
  ["the same state", RECORD, RECORD, true, "unchanged"],
  ["another state", OTHER, RECORD, true, "changed"],
  ["another state, without overwrite", OTHER, RECORD, false, "skipped"],
  ["another version", RECORD, { ...RECORD, version: 2 }, true, "changed"],
  ["another alarm", RECORD, { ...RECORD, alarmMs: 1 }, true, "changed"],
  ["a deletion", RECORD, undefined, true, "changed"],
  ["a deletion of nothing", undefined, undefined, true, "absent"],
] as const;

test.each(CHANGES)(
  "a state change writes to the store only if needed: %s",
  async (_label, former, record, overwrite, result) => {
    const save = vi.fn(async () => "saved");
    const load = vi.fn(async () => ({ turn: 4n, record: former }));
    const change = fakeHost({ save }).changeTo(record, overwrite);
    expect(await change.apply({ loader: { load }, isHeld: () => true } as never)).toBe(result === "changed");
    expect(await replyOf(change)).toEqual(done(result));
    expect(load).toHaveBeenCalledWith(ID, 9n, expect.anything());
    const request = expect.objectContaining({ timeoutMs: record === undefined ? 5_000 : 5_002 });
    expect(save.mock.calls).toEqual(
      result === "changed" || result === "absent" ? [[ID, 4n, 1, record, request]] : [],
    );
  },
);

test.each(CHANGES)(
  "a state change writes to memory only if needed: %s",
  async (_label, former, record, overwrite, result) => {
    let kept: readonly unknown[] = former === undefined ? [] : [former];
    const set = (_shard: number, _text: string, records: unknown[] = []): void => {
      kept = records;
    };
    const change = fakeHost().changeTo(record, overwrite);
    expect(await change.apply({ handed: { get: () => kept, set, delete: set } } as never)).toBe(
      result === "changed",
    );
    expect([await replyOf(change), kept[0]]).toEqual([done(result), result === "changed" ? record : former]);
  },
);

test.each(["awaited", "held", "owner"] as const)(
  "a state change is not saved if it loses its caller, slot or shard after the load (%s)",
  async (lost) => {
    const save = vi.fn(async () => "saved");
    const { changeTo, is } = fakeHost({ save });
    const load = async () => {
      is[lost] = false;
      return { turn: 1n };
    };
    const change = changeTo(RECORD);
    expect(await change.apply({ loader: { load }, isHeld: () => is.held } as never)).toBe(false);
    expect([await replyOf(change), save.mock.calls]).toStrictEqual([AGAIN, []]);
  },
);

test.each([
  ["is repeated if another owner has the object", false, AGAIN],
  ["fails after one failed load", true, { kind: "failed", reason: "away" }],
])("a state change %s", async (_label, fails, reply) => {
  const retries: boolean[] = [];
  const load = async (
    _id: unknown,
    _token: unknown,
    callbacks: { isAwaited(): boolean; onFailed(error: Error): void },
  ) => {
    if (fails) callbacks.onFailed(new Error("away"));
    retries.push(callbacks.isAwaited());
  };
  const change = fakeHost({}).changeTo(RECORD);
  expect(await change.apply({ loader: { load }, isHeld: () => true } as never)).toBe(false);
  expect([await replyOf(change), retries]).toStrictEqual([reply, [!fails]]);
});

test.each([
  [[NOT_OWNER, 1], {}],
  [[NOT_STARTED, new Error("cannot start")], { reason: "cannot start" }],
  [[FULL, "mailbox", 5], { reason: "The object or its node is full (mailbox)." }],
] as const)(
  "a refused state change tells its caller to try again, and why (case %#)",
  async (answer, reason) => {
    const change = fakeHost().changeTo(RECORD);
    change.refuse(answer);
    expect(await replyOf(change)).toStrictEqual({ ...AGAIN, ...reason });
  },
);

test.each([
  ["answer", done("skipped")],
  ["fail", done("skipped")],
  ["reportUnsaved", AGAIN],
] as const)(
  "a state change replies at the end of its turn only if it had nothing to do (%s)",
  async (end, reply) => {
    const { changeTo, host } = fakeHost({});
    const [skipped, pending] = [changeTo(RECORD, false), changeTo(RECORD)];
    runOn(skipped, OTHER);
    const activation = runOn(pending, OTHER);
    expect(await replyOf(skipped)).toBe("no reply");
    for (const change of [skipped, pending]) change[end]();
    expect([await replyOf(skipped), await replyOf(pending)]).toStrictEqual([reply, "no reply"]);
    expect(activation.turns).toEqual([pending, "later call"]);
    expect(host.deactivate.mock.calls).toEqual([[activation, "ended"]]);
  },
);

test.each([
  ["a store and a near alarm", {}, NEAR_MS - 1, true, true],
  ["a store and a distant alarm", {}, NEAR_MS, true, false],
  ["no store and a distant alarm", undefined, NEAR_MS, true, true],
  ["no store and no alarm", undefined, undefined, true, false],
  ["no onAlarm", undefined, 0, false, false],
])("an import starts an object only to run its alarm: %s", (_label, store, afterMs, hasHook, needsStart) => {
  const { changeTo, clock, host } = fakeHost(store);
  if (!hasHook) host.definition.onAlarm = undefined;
  const alarmMs = afterMs === undefined ? undefined : clock.now().wallMs + afterMs;
  expect(changeTo({ ...RECORD, alarmMs }).needsStart).toBe(needsStart);
});

/** A host whose in-memory objects are not running. */
function serve(store?: Parameters<typeof fakeHost>[0], otherOwner?: string) {
  const fake = fakeHost(store);
  const handed = { get: () => [RECORD], keysOf: () => ["kc", "x", '["kd"]', "ka", "kb"] };
  const table = { handed, slotOf: () => undefined, slotsOf: () => [] };
  const acquire = vi.fn((_shard: number, _waiter: { notify(isOwned: boolean): void }) => false);
  const requests = new StateRequests({ ...fake.host, table } as never, {
    type: "cart",
    pid: pidOf("a"),
    ownership: { owns: () => fake.is.owner, acquire } as never,
    placement: { otherOwnerOf: () => otherOwner } as never,
  });
  const ask = async (request: object): Promise<unknown> => {
    const bytes = pack(request);
    const reply = await requests.receive([STATES, "id", 0, bytes.length, bytes], fake.context as never);
    return unpack((reply as Envelope<never>).message[1][1]);
  };
  return { ...fake, acquire, ask };
}

test("a host refuses an unknown request about states, and an invalid key", async () => {
  const { ask } = serve();
  expect(await ask({ kind: "rename" })).toEqual({
    kind: "unsupported",
    reason: 'A host of "cart" does not know this request. Upgrade it.',
  });
  expect(await ask({ kind: "read", key: "" })).toEqual({
    kind: "failed",
    reason: expect.stringContaining("key"),
  });
});

test.each([
  [undefined, "done"],
  [2_000, "done"],
  [1_999, "large"],
])("a host sends a state of 2,000 bytes only if it fits the limit (%s)", async (maxBytes, kind) => {
  for (const store of [undefined, { read: async () => RECORD }])
    expect(await serve(store).ask({ kind: "read", key: "k", maxBytes })).toMatchObject({ kind });
});

test("a host gives its store 20 s for a read, and sends none whose caller has gone", async () => {
  const read = vi.fn(async () => undefined);
  const { ask, is } = serve({ read });
  expect(await ask({ kind: "read", key: "k", maxBytes: 0 })).toEqual(done());
  is.awaited = false;
  expect(await ask({ kind: "read", key: "k" })).toEqual({ kind: "again" });
  expect(read.mock.calls).toEqual([[ID, expect.objectContaining({ timeoutMs: 20_000 })]]);
});

test.each([
  [{ limit: 2 }, [["kd"], "ka"], "ka"],
  [{ limit: 2, after: "ka" }, ["kb", "kc"], undefined],
  [{ limit: 1, after: "ka" }, ["kb"], "kb"],
])("a host lists the in-memory keys of a shard in order (%j)", async (query, keys, next) => {
  expect(await serve().ask({ kind: "list", shard: 3, query: { prefix: "k", ...query } })).toEqual(
    done({ keys, next }),
  );
});

test.each([
  ["another host owns the shard", "b", { owner: false }, 0],
  ["it cannot take the shard", undefined, { owner: false }, 1],
  ["it is leaving, and does not own the shard", undefined, { owner: false, accepting: false }, 0],
  ["it is giving the shard up", undefined, { accepting: false }, 0],
])("a host sends a request about states back if %s", async (_label, otherOwner, state, tries) => {
  const { acquire, ask, is } = serve(undefined, otherOwner);
  Object.assign(is, state);
  expect(await ask({ kind: "read", key: "k" })).toEqual(AGAIN);
  expect(acquire).toHaveBeenCalledTimes(tries);
});
