import type { RandomPicker } from "../plans/random-picker.ts";
import {
  type DurableObjectOperation,
  MAX_TOLERATED_NETWORK_DELAY_MS,
  type PlannedClusterFault,
} from "./plan.ts";

/** A scripted sequence of events that occurs in real programs, but that random generation rarely produces. */
interface DurableObjectTestScenario {
  readonly operations: readonly DurableObjectOperation[];
  readonly faults: readonly PlannedClusterFault[];
  /** The plan's fault phase must last at least until this time. */
  readonly endsAtMs: number;
}

interface ScenarioOptions {
  readonly nodeCount: number;
  /** The key of the scenario's object. If possible, a key that no other operation uses. */
  readonly objectKey: string;
  readonly isStronglyConsistent: boolean;
  readonly faultsEndAtMs: number;
}

/** Time until an isolated node has released its strict objects, so that a call it then makes times out. */
const ISOLATED_CALL_DELAY_RANGE_MS = [12_000, 16_000] as const;
const NODE_ISOLATION_DURATION_MS = 38_000;

/** Roughly the duration of a lease. The pauses below last longer than that. */
const LEASE_DURATION_MS = 9_000;
const NODE_PAUSE_DURATION_RANGE_MS = [13_000, 18_000] as const;

type AppendOperation = Extract<DurableObjectOperation, { kind: "add" }>;

export function createAppendOperation(
  key: string,
  node: number,
  atMs: number,
  workMs = 0,
  last: AppendOperation["last"] = "return",
): AppendOperation {
  return { kind: "add", atMs, node, key, named: false, workMs, last };
}

export function generateScriptedScenario(
  picker: RandomPicker,
  options: ScenarioOptions,
): DurableObjectTestScenario {
  const scenarios = [
    generateCallBurstDuringDrain,
    generateAlarmOnIdleObject,
    generatePostponedAlarm,
    generateAlarmBeforeMigration,
    ...(options.isStronglyConsistent ? [generatePausePastLeaseExpiry, generatePausePastLeaseExpiry] : []),
  ];
  return picker.pickOneOf(scenarios)(picker, options);
}

/** One caller sends a burst of calls to an object while a node drains. */
function generateCallBurstDuringDrain(
  picker: RandomPicker,
  { objectKey, nodeCount, faultsEndAtMs }: ScenarioOptions,
): DurableObjectTestScenario {
  const atMs = picker.integerBetween(1_000, faultsEndAtMs);
  const node = picker.integerBetween(0, nodeCount - 1);
  const everyMs = picker.pickOneOf([1, 5, 30]);
  // With "end", the object stops after each call and is reactivated by the next.
  const last = picker.pickOneOf(["return", "end"] as const);
  const operations = Array.from({ length: picker.integerBetween(4, 30) }, (_, index) =>
    createAppendOperation(objectKey, node, atMs + index * everyMs, picker.pickOneOf([0, 0, 0, 20]), last),
  );
  const leaves = {
    kind: "drain",
    node: picker.integerBetween(0, nodeCount - 1),
    forMs: picker.integerBetween(1, 8_000),
  } as const;
  const faults: PlannedClusterFault[] = [{ ...leaves, atMs: atMs + picker.integerBetween(0, 60) }];
  // On a slow link, calls are still on their way to the old owner when the new one is ready for later ones.
  if (leaves.node !== node && picker.trueWithProbability(0.7)) {
    const byMs = picker.integerBetween(30, MAX_TOLERATED_NETWORK_DELAY_MS);
    faults.push({ kind: "clog", atMs, forMs: 1_000, node, to: leaves.node, byMs });
    for (let afterMs = 60; afterMs < 400; afterMs += 15)
      operations.push(createAppendOperation(objectKey, node, atMs + afterMs));
  }
  return { operations, faults, endsAtMs: 0 };
}

/** An object sets its alarm and is never called again. It may stop at once, or move to another node. */
function generateAlarmOnIdleObject(
  picker: RandomPicker,
  { objectKey, nodeCount, faultsEndAtMs }: ScenarioOptions,
): DurableObjectTestScenario {
  const atMs = picker.integerBetween(500, picker.pickOneOf([3_000, faultsEndAtMs]));
  const node = picker.integerBetween(0, nodeCount - 1);
  const afterMs = picker.integerBetween(500, 28_000);
  const operations: DurableObjectOperation[] = [
    createAppendOperation(objectKey, node, atMs),
    { kind: "alarm", atMs: atMs + 50, node, key: objectKey, afterMs },
  ];
  if (picker.trueWithProbability(0.4))
    operations.push(createAppendOperation(objectKey, node, atMs + 100, 0, "end"));
  return { operations, faults: [], endsAtMs: 0 };
}

/** An object sets its alarm just before it is handed over to a restarted node. */
function generateAlarmBeforeMigration(
  picker: RandomPicker,
  { objectKey, nodeCount, faultsEndAtMs }: ScenarioOptions,
): DurableObjectTestScenario {
  const atMs = picker.integerBetween(3_000, faultsEndAtMs);
  const node = picker.integerBetween(0, nodeCount - 1);
  const other = (node + 1) % nodeCount;
  const awayMs = 1_500;
  const alarm = {
    atMs: atMs + awayMs + picker.integerBetween(2_000, 5_000),
    afterMs: picker.integerBetween(15_000, 24_000),
  };
  const operations: DurableObjectOperation[] = [
    createAppendOperation(objectKey, other, atMs + awayMs / 2),
    { kind: "alarm", node: other, key: objectKey, ...alarm },
  ];
  return { operations, faults: [{ kind: "drain", atMs, forMs: awayMs, node }], endsAtMs: 0 };
}

/** An object is busy when its alarm is due, and the next queued call postpones the alarm. */
function generatePostponedAlarm(
  picker: RandomPicker,
  { objectKey, nodeCount, faultsEndAtMs }: ScenarioOptions,
): DurableObjectTestScenario {
  const atMs = picker.integerBetween(1_000, faultsEndAtMs);
  const node = picker.integerBetween(0, nodeCount - 1);
  const operations: DurableObjectOperation[] = [
    { kind: "alarm", atMs, node, key: objectKey, afterMs: 200 },
    createAppendOperation(objectKey, node, atMs + 100, 300),
    {
      kind: "postpone",
      atMs: atMs + picker.integerBetween(110, 190),
      node,
      key: objectKey,
      afterMs: picker.integerBetween(500, 5_000),
    },
  ];
  return { operations, faults: [], endsAtMs: 0 };
}

/** A node with queued calls is paused for longer than its leases last, while other nodes keep calling the same object. */
function generatePausePastLeaseExpiry(
  picker: RandomPicker,
  { objectKey, nodeCount, faultsEndAtMs }: ScenarioOptions,
): DurableObjectTestScenario {
  const atMs = picker.integerBetween(3_000, Math.max(3_000, faultsEndAtMs - NODE_PAUSE_DURATION_RANGE_MS[1]));
  const forMs = picker.integerBetween(...NODE_PAUSE_DURATION_RANGE_MS);
  const node = picker.integerBetween(0, nodeCount - 1);
  // This call ends before the lease's overdue timer fires, so only a check of the clock keeps the next one from starting.
  const running = createAppendOperation(objectKey, node, atMs - 100, 101);
  const queued = Array.from({ length: picker.integerBetween(2, 5) }, () =>
    createAppendOperation(
      objectKey,
      node,
      atMs - picker.integerBetween(10, 99),
      picker.integerBetween(100, 500),
    ),
  );
  const meanwhile = Array.from({ length: picker.integerBetween(1, 3) }, () =>
    createAppendOperation(
      objectKey,
      (node + 1) % nodeCount,
      atMs + picker.integerBetween(LEASE_DURATION_MS, forMs),
    ),
  );
  const operations = [createAppendOperation(objectKey, node, atMs - 1_000), running, ...queued, ...meanwhile];
  const pause = { kind: "pause", atMs, forMs, node, isJob: picker.trueWithProbability(0.75) } as const;
  return { operations, faults: [pause], endsAtMs: atMs + forMs };
}

/** Generates a long scenario that is occasionally added to plans with strict objects, on top of any other scenario. */
export function generateRareScenario(
  picker: RandomPicker,
  options: Omit<ScenarioOptions, "isStronglyConsistent">,
): DurableObjectTestScenario {
  return picker.pickOneOf([generateLongNodeIsolation, generateRollingRestart])(picker, options);
}

/** Restarts every node within seconds, while the store receives duplicates of the previous owners' requests. */
function generateRollingRestart(
  picker: RandomPicker,
  { objectKey, nodeCount, faultsEndAtMs }: Omit<ScenarioOptions, "isStronglyConsistent">,
): DurableObjectTestScenario {
  const atMs = picker.integerBetween(3_000, faultsEndAtMs);
  const everyMs = picker.integerBetween(500, 1_000);
  const forMs = (nodeCount + 1) * everyMs;
  const drains = Array.from(
    { length: nodeCount },
    (_, node) => ({ kind: "drain", atMs: atMs + (node + 1) * everyMs, forMs: 100, node }) as const,
  );
  const operations = Array.from({ length: 4 * (nodeCount + 2) }, (_, index) =>
    createAppendOperation(objectKey, index % nodeCount, atMs + Math.round((index * everyMs) / 4)),
  );
  return {
    operations,
    faults: [{ kind: "store", atMs, forMs, what: "double" }, ...drains],
    endsAtMs: atMs + forMs,
  };
}

/** Isolates a node for so long that its call to a strict object finds no owner and times out. */
function generateLongNodeIsolation(
  picker: RandomPicker,
  { objectKey, nodeCount, faultsEndAtMs }: Omit<ScenarioOptions, "isStronglyConsistent">,
): DurableObjectTestScenario {
  const atMs = picker.integerBetween(1_000, faultsEndAtMs);
  const node = picker.integerBetween(0, nodeCount - 1);
  const operations = [
    createAppendOperation(objectKey, node, atMs + picker.integerBetween(...ISOLATED_CALL_DELAY_RANGE_MS)),
  ];
  const alone = { atMs, forMs: NODE_ISOLATION_DURATION_MS, node };
  const fault = picker.trueWithProbability(0.5)
    ? ({ kind: "disconnect", ...alone } as const)
    : ({ kind: "cut", ...alone, leases: true } as const);
  return { operations, faults: [fault], endsAtMs: atMs + NODE_ISOLATION_DURATION_MS };
}
