import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { ClusterFaultInjector } from "../durable-objects/faults.ts";
import type { JobRun } from "./job.ts";
import type { FamilyFault } from "./plan.ts";
import { ALL_KEYS, type FamilySimulation } from "./simulation.ts";

const BAD_LISTS: readonly (() => Promise<string[]>)[] = [
  () => Promise.reject(new Error("no database")),
  () => new Promise(() => {}),
  async () => ["k0", ""],
];

/** Resolves when the fault has ended. */
export async function injectFamilyFault(
  world: FamilySimulation,
  faults: ClusterFaultInjector,
  fault: FamilyFault,
): Promise<void> {
  const { cluster, hosts } = world;
  const { choice, forMs, kind } = fault;
  const member = hosts[fault.node % hosts.length];
  // The states and the list need a host that stays.
  if (member === undefined || (hosts.length === 1 && ["crash", "drain", "leave"].includes(kind))) return;
  if (kind === "crash" || kind === "drain" || kind === "cut" || kind === "pause" || kind === "disconnect") {
    if (kind === "drain") world.watchDeparture(member);
    await faults.inject({ ...fault, kind, node: Number(member.name.slice(1)), leases: choice % 2 === 0 });
    return pause(cluster.clock, forMs);
  }
  faults.injectedFaults.set(kind, (faults.injectedFaults.get(kind) ?? 0) + 1);
  world.recordEvent(member.name, kind, "fault");
  const failRuns = (select: (run: JobRun) => boolean): void => {
    for (const run of world.liveRuns.filter(select)) runOn(run.member, () => run.fail(new Error("closed")));
  };
  switch (kind) {
    case "join":
      return world.addNode();
    case "replace":
      return runOn(member, () => world.families.has(member) && world.joinFamily(member));
    case "leave": {
      const family = world.families.get(member);
      world.families.delete(member);
      runOn(member, () => world.watchDeparture(member, family?.leave()));
      await pause(cluster.clock, forMs);
      return runOn(member, () => world.joinFamily(member));
    }
    case "rollout":
      for (const old of hosts) {
        if (old.state === "running") await world.addNode();
        if (old.state !== "running" || !world.hosts.some((host) => host !== old)) continue;
        world.watchDeparture(old);
        await cluster.stop(old, true);
      }
      return;
    case "list":
      world.source = { ...world.source, keys: ALL_KEYS.filter((_, index) => (choice >> index) % 4 !== 0) };
      for (const key of ALL_KEYS) if (!world.source.keys.includes(key)) world.predecessors?.delete(key);
      return runOn(member, () => world.refresh(member));
    case "badList":
      world.source = { ...world.source, fault: BAD_LISTS[choice % BAD_LISTS.length] };
      runOn(member, () => world.refresh(member));
      await pause(cluster.clock, forMs);
      world.source = { keys: world.source.keys };
      return;
    case "fail":
      return failRuns((run) => run.member === member);
    case "brokenNode":
    case "brokenKey": {
      const name = kind === "brokenNode" ? member.name : `k${choice % ALL_KEYS.length}`;
      world.broken.add(name);
      failRuns((run) => run.member.name === name || run.key === name);
      await pause(cluster.clock, forMs);
      world.broken.delete(name);
      return;
    }
    default: {
      const target = [undefined, member.name, `k${(choice >> 2) % ALL_KEYS.length}`][choice % 3];
      const hits = (run: JobRun): boolean => [undefined, run.member.name, run.key].includes(target);
      const active = { kind, hits };
      world.jobFaults.add(active);
      // The other faults need a new run.
      if (kind !== "handleRejects" && kind !== "failInHandle") failRuns(hits);
      await pause(cluster.clock, forMs);
      world.jobFaults.delete(active);
    }
  }
}

/** The node's own timer waits while the node is paused. */
function runOn({ clock }: NodeInstance, action: () => unknown): void {
  clock.after(0, () => void action());
}
