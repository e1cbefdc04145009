import type { RandomPicker } from "../random-picker.ts";
import type { ObjectFault, ObjectOperation } from "./plan.ts";

/** A scripted sequence of events that occurs in real programs, but that random generation rarely produces. */
interface ObjectScenario {
  readonly operations: readonly ObjectOperation[];
  readonly faults: readonly ObjectFault[];
  /** The plan's fault phase must last at least until this time. */
  readonly endsAtMs: number;
}

interface ScenarioOptions {
  readonly nodes: number;
  /** The key of the scenario's object. If possible, a key that no other operation uses. */
  readonly key: string;
  readonly isStrict: boolean;
  readonly restAtMs: number;
}

/** Time until an isolated node has released its strict objects, so that a call it then makes times out. */
const NODE_ISOLATION_TO_CALL_DELAY_RANGE_MS = [12_000, 16_000] as const;
const OUTAGE_DURATION_MS = 38_000;

/** Roughly the duration of a lease. The pauses below last longer than that. */
const LEASE_DURATION_MS = 9_000;
const LONG_PAUSE_DURATION_RANGE_MS = [13_000, 18_000] as const;

type AddListEntryOperation = Extract<ObjectOperation, { kind: "add" }>;

export function createAddListEntryOperation(
  key: string,
  node: number,
  atMs: number,
  workMs = 0,
  last: AddListEntryOperation["last"] = "return",
): AddListEntryOperation {
  return { kind: "add", atMs, node, key, named: false, workMs, last };
}

export function generateScenario(picker: RandomPicker, options: ScenarioOptions): ObjectScenario {
  const scenarios = [
    generateCallBurstDuringDrain,
    generateIdleObjectAlarm,
    generatePostponedAlarm,
    generateAlarmBeforeActorMigration,
    ...(options.isStrict ? [generateNodePauseLongerThanLease, generateNodePauseLongerThanLease] : []),
  ];
  return picker.pick(scenarios)(picker, options);
}

/** One caller sends a burst of calls to an object while a node drains. */
function generateCallBurstDuringDrain(
  picker: RandomPicker,
  { key, nodes, restAtMs }: ScenarioOptions,
): ObjectScenario {
  const atMs = picker.between(1_000, restAtMs);
  const node = picker.between(0, nodes - 1);
  const everyMs = picker.pick([1, 5, 30]);
  // With "end", the object stops after each call and is reactivated by the next.
  const last = picker.pick(["return", "end"] as const);
  const operations = Array.from({ length: picker.between(4, 30) }, (_, index) =>
    createAddListEntryOperation(key, node, atMs + index * everyMs, picker.pick([0, 0, 0, 20]), last),
  );
  const leaves = {
    kind: "drain",
    node: picker.between(0, nodes - 1),
    forMs: picker.between(1, 8_000),
  } as const;
  return { operations, faults: [{ ...leaves, atMs: atMs + picker.between(0, 60) }], endsAtMs: 0 };
}

/** An object sets its alarm and is never called again. It may stop at once, or move to another node. */
function generateIdleObjectAlarm(
  picker: RandomPicker,
  { key, nodes, restAtMs }: ScenarioOptions,
): ObjectScenario {
  const atMs = picker.between(500, picker.pick([3_000, restAtMs]));
  const node = picker.between(0, nodes - 1);
  const afterMs = picker.between(500, 28_000);
  const operations: ObjectOperation[] = [
    createAddListEntryOperation(key, node, atMs),
    { kind: "alarm", atMs: atMs + 50, node, key, afterMs },
  ];
  if (picker.withProbability(0.4))
    operations.push(createAddListEntryOperation(key, node, atMs + 100, 0, "end"));
  return { operations, faults: [], endsAtMs: 0 };
}

/** An object sets its alarm just before it is handed over to a restarted node. */
function generateAlarmBeforeActorMigration(
  picker: RandomPicker,
  { key, nodes, restAtMs }: ScenarioOptions,
): ObjectScenario {
  const atMs = picker.between(3_000, restAtMs);
  const node = picker.between(0, nodes - 1);
  const other = (node + 1) % nodes;
  const awayMs = 1_500;
  const alarm = {
    atMs: atMs + awayMs + picker.between(2_000, 5_000),
    afterMs: picker.between(15_000, 24_000),
  };
  const operations: ObjectOperation[] = [
    createAddListEntryOperation(key, other, atMs + awayMs / 2),
    { kind: "alarm", node: other, key, ...alarm },
  ];
  return { operations, faults: [{ kind: "drain", atMs, forMs: awayMs, node }], endsAtMs: 0 };
}

/** An object is busy when its alarm is due, and the next queued call postpones the alarm. */
function generatePostponedAlarm(
  picker: RandomPicker,
  { key, nodes, restAtMs }: ScenarioOptions,
): ObjectScenario {
  const atMs = picker.between(1_000, restAtMs);
  const node = picker.between(0, nodes - 1);
  const operations: ObjectOperation[] = [
    { kind: "alarm", atMs, node, key, afterMs: 200 },
    createAddListEntryOperation(key, node, atMs + 100, 300),
    {
      kind: "postpone",
      atMs: atMs + picker.between(110, 190),
      node,
      key,
      afterMs: picker.between(500, 5_000),
    },
  ];
  return { operations, faults: [], endsAtMs: 0 };
}

/** A node with queued calls is paused for longer than its leases last, while other nodes keep calling the same object. */
function generateNodePauseLongerThanLease(
  picker: RandomPicker,
  { key, nodes, restAtMs }: ScenarioOptions,
): ObjectScenario {
  const atMs = picker.between(3_000, Math.max(3_000, restAtMs - LONG_PAUSE_DURATION_RANGE_MS[1]));
  const forMs = picker.between(...LONG_PAUSE_DURATION_RANGE_MS);
  const node = picker.between(0, nodes - 1);
  const before = Array.from({ length: picker.between(2, 5) }, () =>
    createAddListEntryOperation(key, node, atMs - picker.between(10, 100), picker.between(100, 500)),
  );
  const meanwhile = Array.from({ length: picker.between(1, 3) }, () =>
    createAddListEntryOperation(key, (node + 1) % nodes, atMs + picker.between(LEASE_DURATION_MS, forMs)),
  );
  const operations = [createAddListEntryOperation(key, node, atMs - 1_000), ...before, ...meanwhile];
  return { operations, faults: [{ kind: "pause", atMs, forMs, node }], endsAtMs: atMs + forMs };
}

/** Generates a long scenario that is occasionally added to plans with strict objects, on top of any other scenario. */
export function generateRareScenario(
  picker: RandomPicker,
  options: Omit<ScenarioOptions, "isStrict">,
): ObjectScenario {
  return picker.pick([generateLongNodeIsolation, generateRollingRestart])(picker, options);
}

/** Restarts every node within seconds, while the store receives duplicates of the previous owners' requests. */
function generateRollingRestart(
  picker: RandomPicker,
  { key, nodes, restAtMs }: Omit<ScenarioOptions, "isStrict">,
): ObjectScenario {
  const atMs = picker.between(3_000, restAtMs);
  const everyMs = picker.between(500, 1_000);
  const forMs = (nodes + 1) * everyMs;
  const drains = Array.from(
    { length: nodes },
    (_, node) => ({ kind: "drain", atMs: atMs + (node + 1) * everyMs, forMs: 100, node }) as const,
  );
  const operations = Array.from({ length: 4 * (nodes + 2) }, (_, index) =>
    createAddListEntryOperation(key, index % nodes, atMs + Math.round((index * everyMs) / 4)),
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
  { key, nodes, restAtMs }: Omit<ScenarioOptions, "isStrict">,
): ObjectScenario {
  const atMs = picker.between(1_000, restAtMs);
  const node = picker.between(0, nodes - 1);
  const operations = [
    createAddListEntryOperation(key, node, atMs + picker.between(...NODE_ISOLATION_TO_CALL_DELAY_RANGE_MS)),
  ];
  const alone = { atMs, forMs: OUTAGE_DURATION_MS, node };
  const fault = picker.withProbability(0.5)
    ? ({ kind: "disconnect", ...alone } as const)
    : ({ kind: "cut", ...alone, leases: true } as const);
  return { operations, faults: [fault], endsAtMs: atMs + OUTAGE_DURATION_MS };
}
