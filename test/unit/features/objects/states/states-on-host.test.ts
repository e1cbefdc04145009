import { expect, test, vi } from "vitest";
import { StateChange } from "../../../../../src/features/objects/host/states/state-change.ts";
import { StateRequests } from "../../../../../src/features/objects/host/states/state-requests.ts";
import { FULL, NOT_OWNER, NOT_STARTED } from "../../../../../src/features/objects/messages.ts";
import { shardOf } from "../../../../../src/features/objects/shards.ts";
import type { ObjectRecord, ObjectStore } from "../../../../../src/features/objects/store.ts";
import { StoreClient } from "../../../../../src/features/objects/stores/client/store-client.ts";
import { SeededRandom } from "../../../../../src/kernel/random.ts";
import { pack, unpack } from "../../../../../src/kernel/values/msgpack.ts";
import type { Envelope } from "../../../../../src/kernel/values/value.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";
import { done, MIB, settle } from "./states-fakes.ts";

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
    cluster: { core: { clock, message: { bytes: MIB }, outbox: { maxBodyBytes: MIB } }, memory },
    definition: {},
    store: store && new StoreClient(store as ObjectStore, clock, new SeededRandom("1"), limits),
    ownership: { owns: () => is.owner, tokenOf: () => 9n },
    closer: { accepts: () => is.accepting },
    deactivate: vi.fn(),
  };
  const context = { isAwaited: () => is.awaited };
  const changeTo = (record: ObjectRecord | undefined, overwrite = true) =>
    new StateChange(host as never, ID, { kind: "change", key: "k", record, overwrite }, context as never);
  return { changeTo, context, host, is };
}

const replyOf = (change: StateChange) =>
  Promise.race([change.answered.promise, settle().then(() => "no reply")]);

function runOn(change: StateChange, latest: ObjectRecord | undefined) {
  const activation = {
    saver: { latest },
    state: { callIds: [] },
    turns: ["later call"] as unknown[],
    add: () => undefined,
  };
  change.perform(activation as never);
  change.run();
  return activation;
}

test.each([
  ["its caller gives up", "awaited"],
  ["it loses its exclusive hold on the object", "held"],
  ["the node loses the object's shard", "owner"],
] as const)(
  "a state import saves nothing and asks for a retry if %s during the load",
  async (_label, lost) => {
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
  ["asks for a retry if another node owns the object", false, AGAIN],
  ["fails without a retry if loading the stored state fails", true, { kind: "failed", reason: "away" }],
])("importing an object's state %s", async (_label, fails, reply) => {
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
  ["another node owns the object", [NOT_OWNER, 1], {}],
  ["the object cannot start", [NOT_STARTED, new Error("cannot start")], { reason: "cannot start" }],
  [
    "the object's mailbox is full",
    [FULL, "mailbox", 5],
    { reason: "The object or its node is full (mailbox)." },
  ],
] as const)("a node tells the caller to retry a state import if %s", async (_label, answer, reason) => {
  const change = fakeHost().changeTo(RECORD);
  change.refuse(answer);
  expect(await replyOf(change)).toStrictEqual({ ...AGAIN, ...reason });
});

test.each([
  ["is reported as skipped only after the object's earlier calls are saved", "answer", done("skipped")],
  ["is skipped even if the object's current state fails its schema", "fail", done("skipped")],
  ["must be retried if the object's earlier calls could not be saved", "reportUnsaved", AGAIN],
] as const)("a non-overwriting import into a running object %s", async (_label, end, reply) => {
  const { changeTo, host } = fakeHost({});
  const [skipped, pending] = [changeTo(RECORD, false), changeTo(RECORD)];
  runOn(skipped, OTHER);
  const activation = runOn(pending, OTHER);
  expect(await replyOf(skipped)).toBe("no reply");
  for (const change of [skipped, pending]) change[end]();
  expect([await replyOf(skipped), await replyOf(pending)]).toStrictEqual([reply, "no reply"]);
  expect(activation.turns).toEqual([pending, "later call"]);
  expect(host.deactivate.mock.calls).toEqual([[activation, "ended"]]);
});

/** A host whose in-memory objects are not running. */
function serve(store?: Parameters<typeof fakeHost>[0], otherOwner?: string) {
  const fake = fakeHost(store);
  const handed = { get: () => [RECORD] };
  const table = { handed, slotOf: () => undefined };
  const acquire = vi.fn((_shard: number, _waiter: { notify(isOwned: boolean): void }) => false);
  const requests = new StateRequests({
    ...fake.host,
    table,
    type: "cart",
    ownership: { ...fake.host.ownership, acquire },
    isOwnedElsewhere: () => otherOwner !== undefined,
  } as never);
  const ask = async (request: object): Promise<unknown> => {
    const bytes = pack(request);
    const reply = await requests.receive(
      { id: "id", offset: 0, total: bytes.length, chunk: bytes },
      fake.context as never,
    );
    return unpack((reply as Envelope<never>).message[1][1]);
  };
  return { ...fake, acquire, ask };
}

test("a hosting node refuses a state inspection request of an unknown kind or with an invalid key", async () => {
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
  ["returns a state if the reader sets no size limit", undefined, "done"],
  ["returns a state that is exactly at the reader's size limit", 2_000, "done"],
  ["refuses to return a state that exceeds the reader's size limit", 1_999, "large"],
])("a node %s", async (_claim, maxBytes, kind) => {
  for (const store of [undefined, { read: async () => RECORD }])
    expect(await serve(store).ask({ kind: "read", key: "k", maxBytes })).toMatchObject({ kind });
});

test("reading a state from the store has a 20 s timeout, and is skipped if the caller has given up", async () => {
  const read = vi.fn(async () => undefined);
  const { ask, is } = serve({ read });
  expect(await ask({ kind: "read", key: "k", maxBytes: 0 })).toEqual(done());
  is.awaited = false;
  expect(await ask({ kind: "read", key: "k" })).toEqual({ kind: "again" });
  expect(read.mock.calls).toEqual([[ID, expect.objectContaining({ timeoutMs: 20_000 })]]);
});

test.each([
  ["another node owns the shard", "b", { owner: false }, 0],
  ["the node asked cannot acquire the shard", undefined, { owner: false }, 1],
  ["it reaches a leaving node without the shard", undefined, { owner: false, accepting: false }, 0],
  ["the owner is giving up the shard", undefined, { accepting: false }, 0],
])(
  "a read of an in-memory object's state must be retried if %s",
  async (_label, otherOwner, state, tries) => {
    const { acquire, ask, is } = serve(undefined, otherOwner);
    Object.assign(is, state);
    expect(await ask({ kind: "read", key: "k" })).toEqual(AGAIN);
    expect(acquire).toHaveBeenCalledTimes(tries);
  },
);
