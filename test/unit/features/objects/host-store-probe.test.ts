import { expect, test, vi } from "vitest";
import { reportWithStore } from "../../../../src/features/objects/host/store-check.ts";
import { StoreProbe } from "../../../../src/features/objects/host/store-probe.ts";
import { VALUE } from "../../../../src/features/objects/messages.ts";
import { DamagedError } from "../../../../src/features/objects/stores/damage.ts";
import { TAKES_ANY_KEY } from "../../../../src/features/objects/stores/id.ts";
import { InvalidArgumentError } from "../../../../src/kernel/errors.ts";
import { deferred } from "../../../../src/runtime/waits.ts";
import { Shells } from "../../../support/shells.ts";
import { clientOf, hang } from "./host-fakes.ts";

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
      cluster: { clock: shells.clock, logger: { warn } } as never,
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
  ["takes the key", fails("a"), works, "takesKey", {}, "answered"],
  ["reports damage", hang, fails(new DamagedError("a")), "working", BUILT_IN, "answered"],
  [
    "calls the key invalid",
    hang,
    fails(new InvalidArgumentError("key", 1, "a")),
    "working",
    BUILT_IN,
    "answered",
  ],
  ["is built in and refuses", works, fails("a"), "none", BUILT_IN, "silent"],
  ["refuses only the claim", works, fails("a"), "takesKey", {}, "answered"],
  ["refuses both requests alike", fails("a"), fails("a"), "none", {}, "silent"],
  ["refuses the claim and the listing alike", works, fails("a"), "working", { list: fails("a") }, "silent"],
  ["refuses the listing, and no peer works", works, fails("a"), "waiting", { list: fails("a") }, "answered"],
  ["refuses both differently, and no peer works", fails("a"), fails("b"), "waiting", {}, "answered"],
  ["refuses both differently, and a peer works", fails("a"), fails("b"), "working", {}, "silent"],
])("the first probe judges a store that %s", async (_, due, claim, peer, parts, expected) => {
  expect(await setUp(due, claim, peer, parts).status(0)).toBe(expected);
});

test.each<[string, Reply, Peer, object, string]>([
  ["is tried if no peer's store takes the key", works, "working", {}, "answered"],
  ["is silent if a peer's store takes the key", works, "takesKey", {}, "silent"],
  ["keeps calls waiting if its search hangs too", hang, "working", {}, "silent, calls wait"],
  ["keeps calls waiting if it is built in", works, "working", BUILT_IN, "silent, calls wait"],
])("a store whose claim hangs for a second %s", async (_, due, peer, parts, expected) => {
  const { status } = setUp(due, hang, peer, parts);
  expect([await status(999), await status(1), await status(6_000)]).toEqual([
    "asked, calls wait",
    expected,
    expected,
  ]);
});

test("a store whose search is late and whose claim hangs is tried", async () => {
  const reply = deferred<void>();
  const { shells, status } = setUp(() => reply.promise, hang, "working");
  shells.clock.after(1_500, () => reply.resolve());
  expect([await status(1_999), await status(1)]).toEqual(["silent, calls wait", "answered"]);
});

test.each<[Peer, string]>([
  ["working", "answered"],
  ["takesKey", "silent"],
])("a working peer has three probes to show that the key is fine (peer: %s)", async (peer, expected) => {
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

test("a sole host trusts a search, and claims the key once another host appears", async () => {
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

test("a host that has loaded an object keeps serving while it claims the key for its peers", async () => {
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
  ["ends when a load fails", ({ probe }) => probe.onLoadFailed(new Error("a")), "silent"],
  ["ends when a peer's store takes the key", ({ meet }) => meet("takesKey"), "asked, calls wait"],
  ["survives a damaged object", ({ probe }) => probe.onLoadFailed(new DamagedError("a")), "answered"],
  ["survives other changes of the hosts", ({ meet }) => meet("working"), "answered"],
])("the trial of a store whose claim hangs %s", async (_, act, expected) => {
  const world = setUp(works, hang, "working");
  await world.status(1_000);
  act(world);
  expect(await world.status(0)).toBe(expected);
});

test("a failed load ends no trial if no other host works", async () => {
  const { probe, status } = setUp(works, fails("a"), "waiting");
  await status(0);
  probe.onLoadFailed(new Error("a"));
  expect(await status(0)).toBe("answered");
});

test("each failed trial of a store doubles the wait for the next one", async () => {
  const { probe, status } = setUp(works, fails("a"), "working");
  await status(0);
  // The first probes after 10 s and after 20 s.
  for (const waitMs of [11_100, 21_100]) {
    probe.onLoadFailed(new Error("a"));
    probe.onLoadFailed(new Error("a"));
    expect([await status(waitMs - 1), await status(1)]).toEqual(["silent", "answered"]);
  }
});

test("a store check reports a refused claim until the store takes it", async () => {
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
