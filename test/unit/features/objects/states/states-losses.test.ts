import { expect, test } from "vitest";
import type { Cluster, HostView } from "../../../../../src/features/objects/cluster.ts";
import { bitsOf } from "../../../../../src/features/objects/shards.ts";
import { type HostsMark, LostHosts } from "../../../../../src/features/objects/states/lost-hosts.ts";
import type { GroupEvent } from "../../../../../src/groups/types.ts";
import { hashText } from "../../../../../src/kernel/hash.ts";
import { hostOf, nodeOf, pidOf } from "./states-fakes.ts";

const [A, B] = [hostOf("a"), hostOf("b")];
const unable = (name: string, shards: number[]) => hostOf(name, { isAble: false, shards: bitsOf(shards) });
const left = (member: HostView, kind = "nodeDown") => ({ kind: "left", member, reason: { kind } });

/** Watches the hosts of a type, as a reader or as the host `own`. */
function watch(first: readonly HostView[], own?: HostView, ownsShards = false) {
  let hosts = first;
  let listener = (_event: GroupEvent): void => undefined;
  const cluster = {
    core: { self: nodeOf("reader") },
    members: {
      hosts: () => hosts,
      watch(_group: string, changed: typeof listener) {
        listener = changed;
      },
    },
  } as unknown as Cluster;
  const published: unknown[] = [];
  const host = own && {
    pid: own.pid,
    ownsShards: () => ownsShards,
    publish: () => void published.push(lost.meta),
  };
  const lost: LostHosts = new LostHosts(cluster, "cart", host);
  const change = (now: readonly HostView[], event: object): void => {
    hosts = now;
    listener(event as GroupEvent);
  };
  return { change, cluster, lost, published };
}

/** Returns the name of the node that the check blames. */
function blamed(check: () => unknown): string | undefined {
  try {
    check();
    return undefined;
  } catch (error) {
    expect(error).toMatchObject({ code: "NODE_DOWN", message: expect.stringContaining('states of "cart"') });
    return (error as { node: string }).node.split("@")[0];
  }
}

const markOf = (hosts: Record<string, number | undefined>): HostsMark => ({
  node: nodeOf("other"),
  losses: 99,
  hosts: new Map(Object.entries(hosts).map(([name, losses]) => [pidOf(name), losses])),
});

test.each<[string, HostView[], object, string | undefined]>([
  ["fails if a hosting node crashes", [A], left(B), "b"],
  [
    "continues if a hosting node crashes before it has held any object",
    [A],
    left(hostOf("b", { hasServed: false })),
    undefined,
  ],
  ["continues if a hosting node leaves after handing its objects over", [A], left(B, "released"), undefined],
  [
    "fails if a hosting node leaves while no other node can take its shards",
    [unable("a", [0])],
    left(B, "released"),
    "b",
  ],
  [
    "continues if a hosting node hands its shards to another node",
    [A, unable("b", [])],
    { kind: "updated" },
    undefined,
  ],
  [
    "fails if a hosting node gives up shards that no other node can take",
    [unable("a", [0]), unable("b", [1])],
    { kind: "updated" },
    "b",
  ],
  [
    "continues if a hosting node keeps shards that no other node can take",
    [unable("a", [0]), unable("b", [0, 1])],
    { kind: "updated" },
    undefined,
  ],
  ["fails if a hosting node is missing after a membership resync", [A], { kind: "resync" }, "b"],
  ["continues if all hosting nodes remain after a membership resync", [A, B], { kind: "resync" }, undefined],
])("listing in-memory objects %s", (_label, hosts, event, name) => {
  const { change, lost } = watch([A, B]);
  const { mark } = lost;
  const check = lost.checkSince(undefined);
  change(hosts, event);
  expect([blamed(check), blamed(lost.checkSince(mark))]).toEqual([name, name]);
  expect([blamed(lost.checkSince(undefined)), blamed(lost.checkSince(lost.mark))]).toEqual([
    undefined,
    undefined,
  ]);
  expect(blamed(() => lost.checkSince(markOf({ a: undefined, b: undefined })))).toBe(name);
});

test("a leaving node that discards its in-memory objects is counted as one data loss, not several", () => {
  const { change, lost } = watch([A]);
  change([unable("a", [])], { kind: "updated" });
  change([unable("a", [])], { kind: "updated" });
  expect(lost.mark).toEqual({ node: nodeOf("reader"), losses: 1, hosts: new Map() });
  change([A], { kind: "updated" });
  expect([...lost.mark.hosts.keys()]).toEqual([A.pid]);
});

test.each([
  [
    "continues after a node leaves if a peer confirms that no data was lost",
    { a: 1, gone: 0 },
    { losses: 1 },
    undefined,
  ],
  [
    "fails, naming the lost node, if a peer reports new data loss",
    { a: 1, gone: 0 },
    { losses: 2, lastLoss: pidOf("lost") },
    "lost",
  ],
  ["fails, naming the reporting peer, if an unknown node lost data", { a: 1, gone: 0 }, { losses: 2 }, "a"],
  ["fails after a node leaves if no peer can rule out data loss", { a: 1, gone: 0 }, {}, "gone"],
  [
    "fails after a node leaves if its peer began tracking data loss too late",
    { a: undefined, gone: 0 },
    { losses: 0 },
    "gone",
  ],
  [
    "continues despite a report of earlier data loss if no node has left",
    { a: undefined },
    { losses: 3 },
    undefined,
  ],
])("an object listing resumed on another node %s", (_label, marked, meta, name) => {
  const { lost } = watch([hostOf("a", meta)]);
  expect(blamed(() => lost.checkSince(markOf(marked))())).toBe(name);
});

test("listing a page of in-memory objects fails if a hosting node reports data loss meanwhile", () => {
  const { change, lost } = watch([hostOf("a", { losses: 0 })]);
  const check = lost.checkSince(markOf({ a: 0 }));
  change([hostOf("a", { losses: 1, lastLoss: B.pid })], { kind: "updated" });
  expect(blamed(check)).toBe("b");
});

test("a node remembers for the last 1,024 departed nodes whether their in-memory objects were lost", () => {
  const { change, lost } = watch([A]);
  const check = () => blamed(() => lost.checkSince(markOf({ h0: undefined })));
  for (let index = 0; index < 1_024; index += 1) change([A], left(hostOf(`h${index}`), "released"));
  expect(check()).toBeUndefined();
  change([A], left(B, "released"));
  expect(check()).toBe("h0");
});

test("a node tracks lost hosting nodes separately for each object type", () => {
  const { cluster } = watch([]);
  expect(LostHosts.of(cluster, "a")).toBe(LostHosts.of(cluster, "a"));
  expect(LostHosts.of(cluster, "a")).not.toBe(LostHosts.of(cluster, "b"));
});

/** Ten hosts that have not served, lowest hash first. */
const RANKED = [..."abcdefghij"]
  .map((name) => hostOf(name, { hasServed: false }))
  .sort((one, other) => hashText(one.pid) - hashText(other.pid));

test("when a node's in-memory objects are lost, at most eight peers report the loss", () => {
  const published = RANKED.map((own) => {
    const { change, published } = watch([...RANKED], own);
    change(RANKED, left(hostOf("lost")));
    return published;
  });
  expect(published).toEqual([...Array(8).fill([{ losses: 1, lastLoss: pidOf("lost") }]), [], []]);
  expect([watch(RANKED, RANKED[8]).lost.meta, watch(RANKED).lost.meta]).toEqual([{}, {}]);
});

test("when a node responsible for reporting lost objects leaves, another node takes over that role", () => {
  const { change, published } = watch(RANKED, RANKED[8]);
  change(RANKED.slice(1), left(RANKED[0] as HostView, "released"));
  expect(published).toStrictEqual([{ losses: 0 }]);
});

test.each([
  ["hands that role to joining nodes if no object has existed yet", false, [], [{}]],
  ["keeps that role when more nodes join if it owns a shard", true, [], []],
  ["keeps that role when more nodes join if a peer has held objects", false, [hostOf("served")], []],
])("a node responsible for reporting lost objects %s", (_label, ownsShards, more, expected) => {
  const own = RANKED[8] as HostView;
  const { change, published } = watch([own], own, ownsShards);
  change([...RANKED, ...more], { kind: "joined" });
  expect(published).toEqual(expected);
});
