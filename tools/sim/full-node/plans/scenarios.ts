import type { PlannedOperation, TestPlan } from "../../plans/plan.ts";
import type { PlannedFault } from "../../plans/plan-faults.ts";
import { planLosesNoMessages } from "../../plans/plan-predicates.ts";
import type { RandomPicker } from "../../plans/random-picker.ts";
import { MAX_NODE_DISCOVERY_MS } from "./generate-edge-cases.ts";

/** A scripted sequence of operations and faults that random generation would produce too rarely. */
interface OperationsAndFaults {
  readonly operations: readonly PlannedOperation[];
  readonly faults: readonly PlannedFault[];
}

const EMPTY_SCENARIO: OperationsAndFaults = { operations: [], faults: [] };

/** The longest extra link delay that still counts as fault-free, even while nodes join. */
const MAX_FAULT_FREE_LATENCY_MS = 90;

/** The index of the process that handles messages concurrently, on nodes with enough processes. */
const MULTI_HANDLER_PROCESS_INDEX = 2;

/** Picks one scenario for a plan. Most scenarios need a fault-free plan, because their operations could otherwise fail. */
export function generateScriptedScenario(picker: RandomPicker, plan: TestPlan): OperationsAndFaults {
  if (!planLosesNoMessages(plan)) return generateExitDuringPacketLoss(picker, plan);
  return picker.pickOneOf([
    generateDeadlockFreeCalls,
    generateDelayedUnregister,
    generateCrashAfterFlushingMessages,
    generateCrashAfterFlushingMessages,
  ])(picker, plan);
}

/**
 * A process handles two calls at once, and one handler calls the sender of the other call. That sender can reply once
 * it has its own answer, so this is not a call cycle.
 */
function generateDeadlockFreeCalls(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): OperationsAndFaults {
  if (processes <= MULTI_HANDLER_PROCESS_INDEX) return EMPTY_SCENARIO;
  const waiting = { owner: picker.integerBetween(0, nodes - 1), process: 0 };
  const busy = { owner: (waiting.owner + 1) % nodes, process: MULTI_HANDLER_PROCESS_INDEX };
  const other = { owner: busy.owner, process: 1 };
  const atMs = picker.integerBetween(400, restAtMs - 400);
  const ask = (from: typeof busy, to: typeof busy, afterMs: number, holdMs: number): PlannedOperation => ({
    ...{ kind: "ask", atMs: atMs + afterMs, node: from.owner, process: from.process, to },
    ...{ withinMs: 20_000, by: "time", holdMs, answerBytes: 10, times: 1 },
  });
  return {
    operations: [
      ask(other, waiting, 0, 2_500),
      ask(waiting, busy, 130, 2_500),
      ask(other, busy, 260, 2_500),
      ask(busy, waiting, 400, 0),
    ],
    faults: [],
  };
}

/** A node unregisters another node's name and calls `settled()`, while a third node receives the removal late. */
function generateDelayedUnregister(picker: RandomPicker, { nodes, restAtMs }: TestPlan): OperationsAndFaults {
  if (nodes < 3) return EMPTY_SCENARIO;
  const node = picker.integerBetween(0, nodes - 1);
  const [owner, third] = [(node + 1) % nodes, (node + 2) % nodes];
  const name = "let go";
  const atMs = picker.integerBetween(400, restAtMs - 900);
  return {
    operations: [
      { kind: "register", atMs, node: owner, name, owner, process: 0 },
      { kind: "unregister", atMs: atMs + 700, node, name },
      { kind: "await", atMs: atMs + 700, what: "settled", node },
    ],
    faults: [
      {
        kind: "clog",
        atMs: atMs + 600,
        forMs: 300,
        from: owner,
        to: third,
        byMs: MAX_FAULT_FREE_LATENCY_MS,
      },
    ],
  };
}

/**
 * A node loses the bus while its processes keep sending. It calls `flushed()`, before or after it reconnects, and
 * crashes when that resolves. The connection may drop a second time before the flush is done.
 */
function generateCrashAfterFlushingMessages(
  picker: RandomPicker,
  { delayMs, nodes, processes, restAtMs }: TestPlan,
): OperationsAndFaults {
  const node = picker.integerBetween(0, nodes - 1);
  const forMs = picker.integerBetween(50, 300);
  const latestMs = restAtMs - forMs - 200;
  const atMs = picker.integerBetween(Math.min(MAX_NODE_DISCOVERY_MS, latestMs), latestMs);
  const sends = Array.from({ length: picker.integerBetween(2, 6) }, (): PlannedOperation => {
    const to = {
      owner: (node + picker.integerBetween(1, nodes - 1)) % nodes,
      process: picker.integerBetween(0, processes - 1),
    };
    const process = picker.integerBetween(0, processes - 1);
    return {
      kind: "say",
      atMs: atMs + picker.integerBetween(1, forMs),
      node,
      process,
      how: "send",
      to,
      times: 1,
    };
  });
  const backAtMs = atMs + forMs + picker.nextFloat() * delayMs[1];
  const outage: PlannedFault = { kind: "disconnect", atMs, forMs, node, noticeMs: 0 };
  const flushed = { kind: "await", what: "flushed", node, thenDies: true } as const;
  if (picker.trueWithProbability(0.4))
    return { operations: [...sends, { ...flushed, atMs: backAtMs }], faults: [outage] };
  const secondOutage: PlannedFault = {
    ...{ kind: "disconnect", node, forMs: 150, noticeMs: picker.pickOneOf([20, 140]) },
    // Disconnect again during the round trip in which the node rediscovers its peers.
    atMs: atMs + forMs + picker.nextFloat() * 2 * delayMs[1],
  };
  return {
    operations: [...sends, { ...flushed, atMs: atMs + forMs - 1 }],
    faults: picker.trueWithProbability(0.5) ? [outage, secondOutage] : [outage],
  };
}

/**
 * A group member of the second scope exits while some of its node's frames are lost. A monitor may then learn of the
 * exit before the member's removal arrives.
 */
function generateExitDuringPacketLoss(
  picker: RandomPicker,
  { processes, restAtMs }: TestPlan,
): OperationsAndFaults {
  const [node, watcher] = picker.trueWithProbability(0.5) ? [0, 1] : [1, 0];
  if (picker.trueWithProbability(0.5)) return EMPTY_SCENARIO;
  const atMs = picker.integerBetween(900, restAtMs - 1_000);
  const process = picker.integerBetween(0, processes - 1);
  return {
    operations: [
      { kind: "aside", atMs: atMs - 300, node, process, as: "member", of: "g" },
      { kind: "monitor", atMs: atMs - 100, node: watcher, owner: node, process, forMs: 0 },
      { kind: "exit", atMs: atMs + 10, node, process },
    ],
    faults: [{ kind: "deaf", atMs, forMs: 100, from: node, to: watcher, share: 0.5 }],
  };
}

/** During a partition, registers a name a second time, or lets another process on the same node take it over. */
export function generateRepeatedNameRegistrations(
  picker: RandomPicker,
  { processes }: TestPlan,
  claims: readonly PlannedOperation[],
): PlannedOperation[] {
  return claims.flatMap((claim): PlannedOperation[] => {
    if (claim.kind !== "register" || claim.owner !== claim.node || picker.trueWithProbability(0.5)) return [];
    const atMs = claim.atMs + picker.integerBetween(50, 600);
    if (picker.trueWithProbability(0.5)) return [{ ...claim, atMs }];
    return [{ ...claim, kind: "takeover", atMs, process: (claim.process + 1) % processes }];
  });
}

/** A node transfers a name from a second node to a third, which has many other writes, and then calls `settled()`. */
export function generateRemoteNameTransfer(
  picker: RandomPicker,
  { nodes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (nodes < 3 || picker.trueWithProbability(0.5)) return [];
  const node = picker.integerBetween(0, nodes - 1);
  const [from, to] = [(node + 1) % nodes, (node + 2) % nodes];
  const name = "third hand";
  const atMs = picker.integerBetween(500, Math.max(500, restAtMs - 900));
  const operations: PlannedOperation[] = [
    { kind: "register", atMs, node: from, name, owner: from, process: 0 },
    { kind: "crowd", atMs, node: to, process: 0, groups: 40 },
    { kind: "transfer", atMs: atMs + 500, node, name, owner: to, process: 0 },
    { kind: "await", what: "settled", atMs: atMs + picker.integerBetween(500, 900), node },
  ];
  return operations.filter((operation) => operation.atMs <= restAtMs);
}
