import { pause } from "../../../src/kernel/clock.ts";
import { RollcallError } from "../../../src/kernel/errors.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { stackOf } from "./context.ts";
import type { ObjectOperation } from "./plan.ts";
import { FREED, NO_SURPRISE, ONE_HOLDER } from "./rules.ts";
import type { ObjectWorld } from "./world.ts";

type Lock = Pick<Extract<ObjectOperation, { kind: "lock" }>, "name" | "wait" | "holdMs" | "by">;

const WAIT_MS = 10_000;

/** A new process takes a strict name, holds it, and gives it up. @returns whether it got the name */
export async function lock(
  world: ObjectWorld,
  member: NodeInstance,
  { by, holdMs, name, wait }: Lock,
): Promise<boolean> {
  const { node } = member;
  if (node === undefined) return false;
  const process = node.spawn(() => undefined);
  try {
    const lease = await node.strictNames.register(name, process, { wait, timeoutMs: WAIT_MS });
    world.see(member.name, `holds ${name} with token ${lease.token}`);
    world.marks.add("a strict name is held");
    if (world.hasSoundClocks && lease.isHeld()) world.holders.begin(member, name, lease);
    await pause(member.clock, holdMs, lease.signal);
    const found = await node.strictNames.lookup(name);
    if (world.hasSoundClocks && member.state !== "gone" && lease.isHeld() && found?.token !== lease.token)
      world.fail(ONE_HOLDER, `${member.name} holds ${name}, and looks up ${found?.pid}`);
    if (by === "release") await lease.release();
    return true;
  } catch (error) {
    world.see(member.name, `does not hold ${name}: ${String(error)}`);
    if (!(error instanceof RollcallError)) world.fail(NO_SURPRISE, stackOf(error));
    return false;
  } finally {
    process.exit();
  }
}

/** At rest, each node in turn gets each name. */
export async function checkLocks(world: ObjectWorld): Promise<void> {
  const names = new Set(world.plan.operations.flatMap((each) => (each.kind === "lock" ? each.name : [])));
  for (const name of names)
    for (const member of world.nodes.present)
      if (!(await lock(world, member, { name, wait: true, holdMs: 0, by: "exit" })))
        world.fail(FREED, `${member.name} cannot get ${name}`);
}
