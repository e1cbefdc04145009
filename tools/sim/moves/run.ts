import type { ClusterFaultInjector } from "../durable-objects/faults.ts";
import { runObjectSimulation } from "../durable-objects/run.ts";
import type { SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import {
  INVARIANT_CALLS_END,
  INVARIANT_GRACEFUL_MOVE_LOSES_NOTHING,
  INVARIANT_MESSAGES_BEGIN_AT_MOST_ONCE,
  INVARIANT_MESSAGES_REACH_NEW_HOLDER,
} from "./invariants.ts";
import { isGracefulFault, type MoveFault, type MoveTestPlan, NODE_COUNT, type Traffic } from "./plan.ts";
import { CALL_TIMEOUT_MS, MoveSimulation, type SentMessage } from "./simulation.ts";

/** Time until the nodes have found each other again, and the leases of dead nodes have expired. */
const RECOVERY_MS = 25_000;
const CHECK_EVERY_MS = 500;

/** Runs one moves plan on real nodes. Only one run at a time per OS process, because it replaces the global timers and clock. */
export function runMoveTestPlan(plan: MoveTestPlan, tracer?: TraceLineListener): Promise<SimulationResult> {
  return runObjectSimulation(new MoveSimulation(plan, tracer), execute);
}

async function execute(world: MoveSimulation, faults: ClusterFaultInjector): Promise<void> {
  const { cluster, messages, movePlan } = world;
  for (let index = 0; index < NODE_COUNT; index += 1) void world.startNode(index);
  for (const traffic of movePlan.operations) schedule(world, traffic);
  for (const fault of movePlan.faults) cluster.clock.after(fault.atMs, () => inject(world, faults, fault));
  await cluster.runFor(movePlan.restAtMs);
  faults.endAllFaults();
  if (!movePlan.faults.every(isGracefulFault)) await cluster.runFor(RECOVERY_MS);
  else if (movePlan.nameKind !== "strictName")
    await expectAll(world, messages, isDelivered, INVARIANT_GRACEFUL_MOVE_LOSES_NOTHING);
  else {
    // A strict name is free between two holders, so only the messages since the last move must arrive.
    const sinceMove = messages.filter(({ term }) => term?.member.state === "running" && !term.signal.aborted);
    await expectAll(world, sinceMove, isDelivered, INVARIANT_MESSAGES_REACH_NEW_HOLDER);
  }

  await awaitLastMove(world);
  const firstId = messages.length;
  for (const member of cluster.present)
    for (const kind of ["send", "call"] as const) void world.send(member, kind);
  await expectAll(world, messages.slice(firstId), isDelivered, INVARIANT_MESSAGES_REACH_NEW_HOLDER);
  await expectAll(world, messages, hasEnded, INVARIANT_CALLS_END);
  await expectAll(world, messages, beganAtMostOnce, INVARIANT_MESSAGES_BEGIN_AT_MOST_ONCE);
}

/** A slow drain can outlast the plan, and a strict name is free until its next holder has it. */
async function awaitLastMove(world: MoveSimulation): Promise<void> {
  for (let waitedMs = 0; waitedMs < RECOVERY_MS; waitedMs += CHECK_EVERY_MS) {
    const term = world.latestTerm;
    if (term?.member.state === "running" && !term.signal.aborted) return;
    await world.cluster.runFor(CHECK_EVERY_MS);
  }
}

function schedule(world: MoveSimulation, { atMs, count, everyMs, kind, node }: Traffic): void {
  for (let index = 0; index < count; index += 1)
    world.cluster.clock.after(atMs + index * everyMs, () => {
      const sender = world.cluster.at(`n${node}`);
      const isCall = kind === "mixed" ? index % 2 === 1 : kind === "call";
      // The sender's own timer waits while its node is paused.
      sender?.clock.after(0, () => void world.send(sender, isCall ? "call" : "send"));
    });
}

function inject(world: MoveSimulation, faults: ClusterFaultInjector, fault: MoveFault): void {
  if (!("node" in fault)) return;
  const member = fault.ofHolder ? world.latestTerm?.member : world.cluster.at(`n${fault.node}`);
  if (member === undefined || member.state === "gone") return;
  // A move is graceful only if another node can take the name.
  if (isGracefulFault(fault) && !world.hasSuccessor(member)) return;
  switch (fault.kind) {
    case "leave":
    case "replace":
      faults.injectedFaults.set(fault.kind, (faults.injectedFaults.get(fault.kind) ?? 0) + 1);
      world.recordEvent(member.name, fault.kind, "fault");
      member.clock.after(0, () => void world.candidates.get(member)?.[fault.kind]());
      return;
    default:
      void faults.inject({ ...fault, node: Number(member.name.slice(1)) });
  }
}

/** Runs the cluster until `holds` is true of all these messages. Reports a violation if that takes longer than a call may. */
async function expectAll(
  world: MoveSimulation,
  messages: readonly SentMessage[],
  holds: (message: SentMessage) => boolean,
  invariant: string,
): Promise<void> {
  for (let waitedMs = 0; ; waitedMs += CHECK_EVERY_MS) {
    const wrong = messages.find((message) => !holds(message));
    if (wrong === undefined) return;
    if (waitedMs > CALL_TIMEOUT_MS) {
      const { error, id, kind, sender, timesBegun } = wrong;
      const failure = error === undefined ? "" : `, and failed with ${error.code} (${error.outcome})`;
      throw world.reportViolation(
        invariant,
        `${kind} ${id} of ${sender.name} began ${timesBegun} times${failure}`,
      );
    }
    await world.cluster.runFor(CHECK_EVERY_MS);
  }
}

function isDelivered({ error, isPending, kind, sender, timesBegun }: SentMessage): boolean {
  // A drain waits for the node's sends, but not for the replies to its calls.
  if (kind === "call" && sender.state === "gone" && (isPending || error?.code === "BUS_CLOSED")) return true;
  return timesBegun > 0 && !isPending && error === undefined;
}

function hasEnded({ isPending, sender }: SentMessage): boolean {
  return !isPending || sender.state === "gone";
}

function beganAtMostOnce({ error, timesBegun }: SentMessage): boolean {
  return timesBegun <= (error?.outcome === "none" ? 0 : 1);
}
