import { expect, test } from "vitest";
import type { Cluster, HostView } from "../../../../src/features/objects/cluster.ts";
import { bitsOf } from "../../../../src/features/objects/shards.ts";
import { type HostsMark, LostHosts } from "../../../../src/features/objects/states/lost-hosts.ts";
import type { GroupEvent } from "../../../../src/groups/types.ts";
import { hashText } from "../../../../src/kernel/hash.ts";
import { hostOf, nodeOf, pidOf } from "./states-fakes.ts";

const [A, B] = [hostOf("a"), hostOf("b")];
const unable = (name: string, shards: number[]) => hostOf(name, { isAble: false, shards: bitsOf(shards) });
const left = (member: HostView, kind = "nodeDown") => ({ kind: "left", member, reason: { kind } });

/** Watches the hosts of a type, as a reader or as the host `own`. */
function watch(first: readonly HostView[], own?: HostView, ownsShards = false) {
  let hosts = first;
  let listener = (_event: GroupEvent): void => undefined;
  const cluster = {
    id: nodeOf("reader"),
    hosts: () => hosts,
    watch(_group: string, changed: typeof listener) {
      listener = changed;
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
  ["crashes", [A], left(B), "b"],
  ["crashes before it has served", [A], left(hostOf("b", { hasServed: false })), undefined],
  ["leaves after a handover", [A], left(B, "released"), undefined],
  ["leaves while no other can take its shards", [unable("a", [0])], left(B, "released"), "b"],
  ["gives up shards to another", [A, unable("b", [])], { kind: "updated" }, undefined],
  ["gives up shards that no other can take", [unable("a", [0]), unable("b", [1])], { kind: "updated" }, "b"],
  [
    "keeps shards that no other can take",
    [unable("a", [0]), unable("b", [0, 1])],
    { kind: "updated" },
    undefined,
  ],
  ["is missing after a resync", [A], { kind: "resync" }, "b"],
  ["is still there after a resync", [A, B], { kind: "resync" }, undefined],
])("a listing fails only if in-memory states were lost: a host %s", (_label, hosts, event, name) => {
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

test("a lost host is counted once, and a cursor omits it while it is still leaving", () => {
  const { change, lost } = watch([A]);
  change([unable("a", [])], { kind: "updated" });
  change([unable("a", [])], { kind: "updated" });
  expect(lost.mark).toEqual({ node: nodeOf("reader"), losses: 1, hosts: new Map() });
  change([A], { kind: "updated" });
  expect([...lost.mark.hosts.keys()]).toEqual([A.pid]);
});

test.each([
  ["a witness saw no loss", { a: 1, gone: 0 }, { losses: 1 }, undefined],
  ["a witness saw a loss", { a: 1, gone: 0 }, { losses: 2, lastLoss: pidOf("lost") }, "lost"],
  ["a witness saw a loss that it does not name", { a: 1, gone: 0 }, { losses: 2 }, "a"],
  ["the witness is no longer one", { a: 1, gone: 0 }, {}, "gone"],
  ["the remaining host became a witness later", { a: undefined, gone: 0 }, { losses: 0 }, "gone"],
  ["all hosts remain, and a new witness saw an earlier loss", { a: undefined }, { losses: 3 }, undefined],
])("a node checks another node's cursor against the hosts: %s", (_label, marked, meta, name) => {
  const { lost } = watch([hostOf("a", meta)]);
  expect(blamed(() => lost.checkSince(markOf(marked))())).toBe(name);
});

test("a page fails if a witness reports a loss while the page is being read", () => {
  const { change, lost } = watch([hostOf("a", { losses: 0 })]);
  const check = lost.checkSince(markOf({ a: 0 }));
  change([hostOf("a", { losses: 1, lastLoss: B.pid })], { kind: "updated" });
  expect(blamed(check)).toBe("b");
});

test("a node remembers how the last 1,024 hosts left", () => {
  const { change, lost } = watch([A]);
  const check = () => blamed(() => lost.checkSince(markOf({ h0: undefined })));
  for (let index = 0; index < 1_024; index += 1) change([A], left(hostOf(`h${index}`), "released"));
  expect(check()).toBeUndefined();
  change([A], left(B, "released"));
  expect(check()).toBe("h0");
});

test("a node keeps one record of lost hosts for each type", () => {
  const { cluster } = watch([]);
  expect(LostHosts.of(cluster, "a")).toBe(LostHosts.of(cluster, "a"));
  expect(LostHosts.of(cluster, "a")).not.toBe(LostHosts.of(cluster, "b"));
});

/** Ten hosts that have not served, lowest hash first. */
const RANKED = [..."abcdefghij"]
  .map((name) => hostOf(name, { hasServed: false }))
  .sort((one, other) => hashText(one.pid) - hashText(other.pid));

test("only eight hosts publish the losses that they see", () => {
  const published = RANKED.map((own) => {
    const { change, published } = watch([...RANKED], own);
    change(RANKED, left(hostOf("lost")));
    return published;
  });
  expect(published).toEqual([...Array(8).fill([{ losses: 1, lastLoss: pidOf("lost") }]), [], []]);
  expect([watch(RANKED, RANKED[8]).lost.meta, watch(RANKED).lost.meta]).toEqual([{}, {}]);
});

test("a host begins to publish losses when one of the eight leaves", () => {
  const { change, published } = watch(RANKED, RANKED[8]);
  change(RANKED.slice(1), left(RANKED[0] as HostView, "released"));
  expect(published).toStrictEqual([{ losses: 0 }]);
});

test.each([
  ["no host has served", false, [], [{}]],
  ["it owns a shard", true, [], []],
  ["another host has served", false, [hostOf("served")], []],
])(
  "a host stops publishing losses only if no cursor can rely on it: %s",
  (_label, ownsShards, more, expected) => {
    const own = RANKED[8] as HostView;
    const { change, published } = watch([own], own, ownsShards);
    change([...RANKED, ...more], { kind: "joined" });
    expect(published).toEqual(expected);
  },
);
