import { expect, test } from "vitest";
import { Arbiter } from "../../../src/global/arbiter/arbiter.ts";
import {
  MAX_CACHED_LOOKUPS,
  MAX_QUEUED_PER_NAME,
  MAX_WAITING_CLAIMS,
  REMOTE_COMMAND_BYTES,
} from "../../../src/global/limits.ts";
import { LookupCache } from "../../../src/global/table/lookup-cache.ts";
import { memoryOfName } from "../../../src/global/table/name-entry.ts";
import { makePid } from "../../../src/kernel/ids.ts";
import { SHARD_SCOPE } from "../../../src/kernel/internal-symbols.ts";
import { metaOf, nodeNamed } from "./entries.ts";
import { FakeNameContext, OPEN_CLAIMS } from "./fake-name-context.ts";
import { NameCluster } from "./name-cluster.ts";

const META = "m".repeat(100);
const TWO_NAMES_BYTES = 2 * memoryOfName("x", metaOf(META));

function exceeded(limit: string, allowed: number) {
  return { error: { code: "LIMIT_EXCEEDED", limit, allowed } };
}

test("a node at its limit of names refuses new names but still updates existing ones", () => {
  using cluster = new NameCluster({ namesPerNode: 2 });
  const { a, b } = cluster;
  const pid = a.hold("x");
  a.hold("y");
  b.hold("other");
  for (const { answer } of [a.register("z", pid), b.register("z", pid), b.transfer("other", pid)])
    expect(answer).toMatchObject(exceeded("namesPerNode", 2));
  expect([a.register("x", pid, { meta: 1 }).outcome, a.update("x", 2).outcome]).toEqual([
    "registration",
    "registration",
  ]);
  a.hold("y", { takeover: true });
  a.unregister("x");
  a.hold("z");
});

test("concurrent registrations cannot exceed namesPerNode together", () => {
  using cluster = new NameCluster({ namesPerNode: 1 });
  const { a, b } = cluster;
  cluster.pause(b);
  const requests = ["x", "y"].map((prefix) => a.register(cluster.nameAt(b, prefix), a.spawn()));
  cluster.resume();
  expect(requests.map(({ outcome }) => outcome)).toEqual(["registration", "LIMIT_EXCEEDED"]);
  b.hold(cluster.nameAt(b, "y"));
});

test("the tableBytes memory limit counts the names of all nodes", () => {
  using cluster = new NameCluster({ tableBytes: TWO_NAMES_BYTES });
  const { a, b } = cluster;
  const pid = a.hold("x", { meta: META });
  b.hold("y", { meta: META });
  const meta = META.repeat(2);
  for (const { answer } of [a.register("z", pid), a.update("x", meta), a.register("x", pid, { meta })])
    expect(answer).toMatchObject(exceeded("tableBytes", TWO_NAMES_BYTES));
  expect(a.table.whereis("x")?.meta).toBe(META);
  for (const fitting of [META.toUpperCase(), "short", META])
    expect(a.update("x", fitting).outcome).toBe("registration");
  a.hold("y", { takeover: true, meta: META });
});

test("a name registry over its memory limit accepts a metadata update of the same size", () => {
  using cluster = new NameCluster({ tableBytes: TWO_NAMES_BYTES });
  const { a, b } = cluster;
  cluster.isolate(a);
  a.hold("x", { meta: META });
  for (const name of ["y", "z"]) b.hold(name, { meta: META });
  cluster.heal();
  expect(a.update("x", META.toUpperCase()).outcome).toBe("registration");
});

test("shard names do not count against the name registry's memory limit", () => {
  using cluster = new NameCluster({ tableBytes: 1, scope: SHARD_SCOPE });
  for (const name of ["x", "y"]) cluster.a.hold(name);
});

test("commands from other nodes count against limits.inboundBytes while they run", () => {
  const inboundBytes = 2 * REMOTE_COMMAND_BYTES + 100;
  using cluster = new NameCluster({ inboundBytes });
  const { a, b, c } = cluster;
  const register = (prefix: string, meta?: string) =>
    b.register(cluster.nameAt(c, prefix), a.spawn(), { meta });
  cluster.pause(c);
  const requests = [register("w"), register("x", META), register("y"), register("z")];
  expect(requests.map(({ outcome }) => outcome)).toEqual([
    "pending",
    "LIMIT_EXCEEDED",
    "pending",
    "LIMIT_EXCEEDED",
  ]);
  expect(requests[1]?.answer).toMatchObject(exceeded("inboundBytes", inboundBytes));
  cluster.resume();
  expect([a.budgets.served.used, register("z").outcome]).toEqual([0, "registration"]);
});

test("the queue of pending operations on one name is bounded", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  const [name, pid] = [cluster.nameAt(b), a.spawn()];
  cluster.pause(b);
  const queued = Array.from({ length: MAX_QUEUED_PER_NAME }, () => a.register(name, pid));
  expect(a.register(name, pid, { resolver: 1 }).answer).toMatchObject(
    exceeded("queuedPerName", MAX_QUEUED_PER_NAME),
  );
  cluster.resume();
  expect(new Set(queued.map(({ outcome }) => outcome))).toEqual(new Set(["registration"]));
});

test("a name's arbiter limits how many requests it queues", () => {
  const context = new FakeNameContext();
  const arbiter = new Arbiter(context, OPEN_CLAIMS);
  const [from, unread] = [nodeNamed("a"), { owner: nodeNamed("b"), id: 1 }];
  const isQueued = (claim: number) => {
    arbiter.handleClaim(
      { from, claim, name: `name${claim}`, takeover: false, expect: undefined, seen: [unread] },
      0,
    );
    return context.sent.pop() !== undefined;
  };
  for (let claim = 2; claim <= MAX_WAITING_CLAIMS; claim += 1) isQueued(claim);
  expect([isQueued(1), isQueued(0), arbiter.size]).toEqual([true, false, MAX_WAITING_CLAIMS]);
  arbiter.release(from, 1, "name1", 0);
  expect(isQueued(0)).toBe(true);
});

test("the name lookup cache is cleared when it is full", () => {
  const cache = new LookupCache();
  const node = nodeNamed("a");
  const found = { pid: makePid(node, 1), meta: undefined, node, revision: "" };
  for (let index = 0; index < MAX_CACHED_LOOKUPS; index += 1) cache.add({ name: `${index}`, ...found });
  expect(cache.get("0")).toBeDefined();
  cache.add({ name: "next", ...found });
  expect([cache.get("0"), cache.get("next")?.name]).toEqual([undefined, "next"]);
});
