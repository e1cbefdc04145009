import { expect, test, vi } from "vitest";
import { reportWithStore } from "../../../../../../src/features/objects/host/store/store-check.ts";
import { StoreProbe } from "../../../../../../src/features/objects/host/store/store-probe.ts";
import { VALUE } from "../../../../../../src/features/objects/messages.ts";
import { DamagedError } from "../../../../../../src/features/objects/stores/damage.ts";
import { TAKES_ANY_KEY } from "../../../../../../src/features/objects/stores/id.ts";
import { InvalidArgumentError } from "../../../../../../src/kernel/errors/errors.ts";
import { deferred } from "../../../../../../src/runtime/waiting/waits.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { clientOf, hang } from "../host-fakes.ts";

type Reply = () => Promise<unknown>;
const works: Reply = async () => [];
const fails =
  (error: unknown): Reply =>
  () =>
    Promise.reject(typeof error === "string" ? new Error(error) : error);
const BUILT_IN = { [TAKES_ANY_KEY]: true };
/** Each kind of peer includes those before it. */
const PEERS = ["none", "waiting", "working", "takesKey"] as const;
type Peer = (typeof PEERS)[number];

function setUp(due: Reply, claim: Reply, peer: Peer, parts: object = {}) {
  const shells = new Shells("probe");
  const store = { due: vi.fn(due), claim: vi.fn(claim), ...parts };
  const client = clientOf(store, shells.clock);
  client.backoffMs = ({ first, last }, failures) => Math.min(last, first * 2 ** failures);
  const [world, left, warn, changes] = [{ peer }, new AbortController(), vi.fn(), [] as string[]];
  const has = (kind: Peer) => () => PEERS.indexOf(world.peer) >= PEERS.indexOf(kind);
  const probe: StoreProbe = new StoreProbe({
    ...{
      cluster: { core: { clock: shells.clock }, log: { warn } } as never,
      type: "t",
      client,
      signal: left.signal,
    },
    ...{ hasPeer: has("waiting"), hasWorkingPeer: has("working"), peerTakesKey: has("takesKey") },
    onChanged: () => changes.push(probe.status),
  });
  probe.start();
  const status = async (afterMs: number): Promise<string> => {
    await shells.run(afterMs);
    return probe.outcome === undefined ? probe.status : `${probe.status}, calls wait`;
  };
  const meet = (next: Peer): void => {
    world.peer = next;
    probe.onHostsChanged();
  };
  return { changes, client, left, meet, probe, shells, status, store, warn };
}

test.each<[string, Reply, Reply, Peer, object, string]>([
  ["passes if the store loads a test key", fails("a"), works, "takesKey", {}, "answered"],
  [
    "passes if the store reports the test record as damaged",
    hang,
    fails(new DamagedError("a")),
    "working",
    BUILT_IN,
    "answered",
  ],
  [
    "passes if the store answers that the test key is invalid",
    hang,
    fails(new InvalidArgumentError("key", 1, "a")),
    "working",
    BUILT_IN,
    "answered",
  ],
  ["fails if a built-in store cannot load a test key", works, fails("a"), "none", BUILT_IN, "silent"],
  [
    "passes if a custom store refuses a test key but answers an alarm query",
    works,
    fails("a"),
    "takesKey",
    {},
    "answered",
  ],
  [
    "fails if a test load and an alarm query throw the same error",
    fails("a"),
    fails("a"),
    "none",
    {},
    "silent",
  ],
  [
    "fails if loading and listing throw the same error and another node can serve",
    works,
    fails("a"),
    "working",
    { list: fails("a") },
    "silent",
  ],
  [
    "tolerates errors from loading and listing if no other node can serve",
    works,
    fails("a"),
    "waiting",
    { list: fails("a") },
    "answered",
  ],
  [
    "tolerates two different store errors if no other node can serve",
    fails("a"),
    fails("b"),
    "waiting",
    {},
    "answered",
  ],
  [
    "fails on two different store errors if another node can serve",
    fails("a"),
    fails("b"),
    "working",
    {},
    "silent",
  ],
])("a store health check %s", async (_, due, claim, peer, parts, expected) => {
  expect(await setUp(due, claim, peer, parts).status(0)).toBe(expected);
});

test.each<[string, Reply, Peer, object, string]>([
  [
    "a custom store whose test load hangs is still used if no other node's test load succeeded",
    works,
    "working",
    {},
    "answered",
  ],
  [
    "a custom store whose test load hangs counts as down if another node's test load succeeded",
    works,
    "takesKey",
    {},
    "silent",
  ],
  [
    "object calls keep waiting while a custom store answers none of its health check requests",
    hang,
    "working",
    {},
    "silent, calls wait",
  ],
  [
    "object calls keep waiting while a built-in store's health check hangs",
    works,
    "working",
    BUILT_IN,
    "silent, calls wait",
  ],
])("%s", async (_, due, peer, parts, expected) => {
  const { status } = setUp(due, hang, peer, parts);
  expect([await status(999), await status(1), await status(6_000)]).toEqual([
    "asked, calls wait",
    expected,
    expected,
  ]);
});

test("a node starts using a slow custom store once one health check request is answered", async () => {
  const reply = deferred<void>();
  const { shells, status } = setUp(() => reply.promise, hang, "working");
  shells.clock.after(1_500, () => reply.resolve());
  expect([await status(1_999), await status(1)]).toEqual(["silent, calls wait", "answered"]);
});

test.each<[string, Peer, string]>([
  ["is used anyway if no other node passed that check", "working", "answered"],
  ["stays unused if another node passed that check", "takesKey", "silent"],
])("a custom store that keeps failing its health check with varying errors %s", async (_, peer, expected) => {
  const { status } = setUp(fails("a"), fails("b"), peer);
  expect([await status(699), await status(1)]).toEqual(["silent", expected]);
});

test("a failing store is probed with backoff and logged every 30 s, until the host leaves", async () => {
  const { changes, left, probe, shells, store, warn } = setUp(hang, fails("denied"), "none", BUILT_IN);
  probe.start();
  await shells.run(5_100);
  expect([store.claim.mock.calls.length, store.due.mock.calls, changes]).toEqual([7, [], ["silent"]]);
  await shells.run(25_999);
  expect(warn.mock.calls).toEqual([
    [{ object: "t", error: "denied" }, expect.stringContaining("never answered")],
  ]);
  await shells.run(1);
  left.abort();
  await shells.run(0);
  expect([warn.mock.calls.length, shells.clock.pending]).toEqual([2, 0]);
});

test("a store health check skips its test load until a second node hosts the object type", async () => {
  const { changes, meet, probe, shells, status, store } = setUp(works, works, "none");
  expect(await status(0)).toBe("answered");
  meet("none");
  expect([await status(0), store.claim.mock.calls, probe.takesKey]).toEqual(["answered", [], false]);
  meet("waiting");
  expect(probe.outcome).toBeDefined();
  expect([await status(0), probe.takesKey, shells.clock.pending]).toEqual(["answered", true, 0]);
  meet("takesKey");
  expect([changes, store.claim.mock.calls.length]).toEqual([["answered", "asked", "answered"], 1]);
});

test("a node keeps serving objects while it rechecks its store after another node joins", async () => {
  const { changes, meet, probe, status, store } = setUp(works, works, "none");
  await status(0);
  probe.onLoaded();
  meet("working");
  meet("working");
  probe.onLoadFailed(new Error("a"));
  expect([await status(0), probe.takesKey, store.claim.mock.calls.length]).toEqual(["answered", true, 1]);
  expect(changes).toEqual(["answered", "answered"]);
});

test.each<[string, (probe: ReturnType<typeof setUp>) => void, string]>([
  [
    "counts as down once an object fails to load",
    ({ probe }) => probe.onLoadFailed(new Error("a")),
    "silent",
  ],
  [
    "is checked again once another node passes that check",
    ({ meet }) => meet("takesKey"),
    "asked, calls wait",
  ],
  [
    "stays in use after it reports a damaged object",
    ({ probe }) => probe.onLoadFailed(new DamagedError("a")),
    "answered",
  ],
  ["is not rechecked merely because the hosting nodes change", ({ meet }) => meet("working"), "answered"],
])("a store in use despite a hung health check %s", async (_, act, expected) => {
  const world = setUp(works, hang, "working");
  await world.status(1_000);
  act(world);
  expect(await world.status(0)).toBe(expected);
});

test("a node keeps using a custom store that fails loads if no other node can serve", async () => {
  const { probe, status } = setUp(works, fails("a"), "waiting");
  await status(0);
  probe.onLoadFailed(new Error("a"));
  expect(await status(0)).toBe("answered");
});

test("a node doubles its wait before each new attempt to use a store that keeps failing", async () => {
  const { probe, status } = setUp(works, fails("a"), "working");
  await status(0);
  // The first probes after 10 s and after 20 s.
  for (const waitMs of [11_100, 21_100]) {
    probe.onLoadFailed(new Error("a"));
    probe.onLoadFailed(new Error("a"));
    expect([await status(waitMs - 1), await status(1)]).toEqual(["silent", "answered"]);
  }
});

test("a node's status report shows its store's error until a health check passes", async () => {
  const { client, probe, shells, status, store } = setUp(works, fails("read-only"), "none", BUILT_IN);
  const report = { active: 0, awaited: { shards: 0, forMs: 0 }, failing: [] };
  const check = () => reportWithStore(report, { type: "t", store: client }, shells.clock, probe);
  expect(await probe.recheck()).toBeUndefined();
  await status(0);
  expect(await check()).toEqual([
    VALUE,
    { ...report, storeFailure: { request: "load", reason: "read-only" } },
  ]);
  store.claim.mockImplementation(works);
  expect([await check(), await status(0)]).toEqual([[VALUE, report], "answered"]);
});
