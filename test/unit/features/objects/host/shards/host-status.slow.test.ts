import { expect, test } from "vitest";
import type { HostMeta } from "../../../../../../src/features/objects/host-meta.ts";
import { TAKES_ANY_KEY } from "../../../../../../src/features/objects/stores/id.ts";
import {
  type ClusterNode,
  defineObject,
  memoryObjects,
  type ObjectStore,
} from "../../../../../../src/index.ts";
import type { Simulation } from "../../../../../../src/testing/simulation.ts";
import { hang, onNodes, stopwatch, WORK } from "../../../../../support/drains.ts";

const definition = { state: () => 0, calls: { open: () => "open" } };
const Room = defineObject("room", definition);
const StrictRoom = defineObject("room", { ...definition, strict: true });
const SILENT: ObjectStore = { claim: hang, save: hang, due: hang };

/** What the node's own host tells the cluster about itself. */
const statusOf = (node: ClusterNode) =>
  node.groups.members("objects:room").find((member) => member.node === node.id)?.meta as unknown as HostMeta;

function cutLeases(sim: Simulation, node: ClusterNode): void {
  for (const server of sim.leases.servers) sim.leases.cut(server, node.id);
}

test.each([
  ["can hand its shards to a peer that is not leaving", "stays", 0],
  ["cannot hand its shards to a peer that accepts none", "has no leases", 8],
])("a host %s", (_, peerState, stopSeconds) =>
  onNodes(2, async ([node, peer], sim) => {
    const stops = new Set<number>();
    const Stopping = defineObject("room", {
      ...definition,
      strict: true,
      onStop: () => void stops.add(seconds()),
    });
    node.host(Stopping);
    peer.host(StrictRoom);
    await sim.sleep(15_000);
    if (peerState === "has no leases") cutLeases(sim, peer);
    await sim.sleep(15_000);
    for (let key = 0; key < 20; key += 1) await node.object(Stopping, `${key}`).open();
    // Only a last host keeps its objects for the work of its node.
    WORK.handler(node, () => sim.sleep(8_000));
    const seconds = stopwatch(sim);
    await node.drain();
    expect([...stops]).toEqual([stopSeconds]);
  }),
);

test.each([
  ["custom store", SILENT, undefined],
  ["built-in store", { ...SILENT, [TAKES_ANY_KEY]: true }, true],
])("a host whose %s has never answered takes shards only while no working peer can", (_, store, isUnready) =>
  onNodes(3, async ([node, broken, working], sim) => {
    const seen: unknown[] = [];
    const look = async (): Promise<void> => {
      await sim.sleep(500);
      const status = statusOf(node);
      seen.push([status.isAble, status.awaitsStore, status.isUnready]);
    };
    const shared = memoryObjects();
    const first = working.host(Room, { store: shared });
    await sim.sleep(500);
    node.host(Room, { store });
    broken.host(Room, { store });
    await look();
    await first.close();
    await look();
    working.host(Room, { store: shared });
    await look();
    expect(seen).toEqual([false, true, false].map((isAble) => [isAble, true, isUnready]));
  }),
);

test("a host takes shards once its store has answered", () =>
  onNodes(2, async ([node, peer], sim) => {
    const store = memoryObjects();
    peer.host(Room, { store });
    await sim.sleep(500);
    const claim: ObjectStore["claim"] = (...given) => sim.sleep(100).then(() => store.claim(...given));
    node.host(Room, { store: { ...SILENT, claim, due: async () => [] } });
    await sim.sleep(99);
    expect(statusOf(node)).toMatchObject({ isAble: false, awaitsStore: true });
    await sim.sleep(2);
    const { awaitsStore, isAble, takesProbeKey } = statusOf(node);
    expect([isAble, takesProbeKey, awaitsStore]).toEqual([true, true, undefined]);
  }));

test.each([
  ["gives up the shards of a lease-backed object type", StrictRoom, false],
  ["keeps the shards of an object type that needs none", Room, true],
])("a node that cannot get leases %s", (_, Type, isAble) =>
  onNodes(1, async ([node], sim) => {
    node.host(Type);
    // Connects to the lease servers, whatever the type needs.
    const Lock = defineObject("lock", StrictRoom.definition);
    node.host(Lock);
    await node.object(Lock, "a", { timeoutMs: 30_000 }).open();
    await sim.sleep(5_000);
    const seen = [statusOf(node).isAble];
    for (const isCut of [true, false]) {
      if (isCut) cutLeases(sim, node);
      else sim.heal();
      await sim.sleep(15_000);
      seen.push(statusOf(node).isAble);
    }
    expect(seen).toEqual([true, isAble, true]);
  }),
);

test.each([
  ["gives up its leased shards if it had peers", true, false],
  ["keeps its leased shards if it was the only host", false, true],
])("a node disconnected for 10 s %s", (_, hasPeer, isAble) =>
  onNodes(2, async ([node, peer], sim) => {
    node.host(StrictRoom);
    if (hasPeer) peer.host(StrictRoom);
    // The host checks its connection once a second, and last found it at 15 s.
    await sim.sleep(15_500);
    sim.disconnect(node, { noticeAfterMs: 0 });
    await sim.sleep(9_400);
    expect(statusOf(node).isAble).toBe(true);
    await sim.sleep(200);
    expect(statusOf(node).isAble).toBe(isAble);
    sim.reconnect(node);
    await sim.sleep(1_000);
    expect(statusOf(node).isAble).toBe(true);
  }),
);
