import { RollcallError } from "../../../src/kernel/errors/errors.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { originalStackTraceOf } from "../determinism/deterministic-stack-traces.ts";
import {
  INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
  INVARIANT_LEASES_CAN_BE_ACQUIRED,
  INVARIANT_NO_UNEXPECTED_ERRORS,
} from "./invariants.ts";
import type { DurableObjectOperation } from "./plan.ts";
import type { DurableObjectSimulation } from "./simulation.ts";

type AcquireLeaseOperation = Pick<
  Extract<DurableObjectOperation, { kind: "lock" }>,
  "name" | "wait" | "holdMs" | "by"
>;

const LEASE_ACQUIRE_TIMEOUT_MS = 10_000;

/** Spawns a process that acquires a strict name, holds it, and releases it. @returns whether it got the name */
export async function acquireAndHoldLease(
  world: DurableObjectSimulation,
  member: NodeInstance,
  { by, holdMs, name, wait }: AcquireLeaseOperation,
): Promise<boolean> {
  const { node } = member;
  if (node === undefined) return false;
  const process = node.spawn(() => undefined);
  try {
    const lease = await node.strictNames.register(name, process, {
      wait,
      timeoutMs: LEASE_ACQUIRE_TIMEOUT_MS,
    });
    world.recordEvent(member.name, `holds ${name} with token ${lease.token}`);
    world.coveragePoints.add("a strict name is held");
    if (world.isClockDriftWithinBound && lease.isHeld())
      world.mutualExclusionChecker.trackLeaseHolder(member, name, lease);
    await pause(member.clock, holdMs, lease.signal);
    const found = await node.strictNames.lookup(name);
    if (
      world.isClockDriftWithinBound &&
      member.state !== "gone" &&
      lease.isHeld() &&
      found?.token !== lease.token
    )
      world.reportViolation(
        INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
        `${member.name} holds ${name}, and looks up ${found?.pid}`,
      );
    if (by === "release") await lease.release();
    return true;
  } catch (error) {
    world.recordEvent(member.name, `does not hold ${name}: ${String(error)}`);
    if (!(error instanceof RollcallError))
      world.reportViolation(INVARIANT_NO_UNEXPECTED_ERRORS, originalStackTraceOf(error));
    return false;
  } finally {
    process.exit();
  }
}

/** Checks that, after all faults have ended, each node in turn can acquire each strict name. */
export async function checkLeasesCanBeAcquired(world: DurableObjectSimulation): Promise<void> {
  const names = new Set(world.plan.operations.flatMap((each) => (each.kind === "lock" ? each.name : [])));
  for (const name of names)
    for (const member of world.cluster.present)
      if (!(await acquireAndHoldLease(world, member, { name, wait: true, holdMs: 0, by: "exit" })))
        world.reportViolation(INVARIANT_LEASES_CAN_BE_ACQUIRED, `${member.name} cannot get ${name}`);
}
