import { SeededRandom } from "../../../src/kernel/random.ts";
import { SERVICES_WORKLOAD } from "../any-plan.ts";
import { RandomPicker } from "../random-picker.ts";
import {
  MAX_TOLERATED_LINK_DELAY_MS,
  NODE_COUNT,
  type ServiceFault,
  type ServiceRequestOperation,
  type ServiceTestPlan,
} from "./plan.ts";

/** Operations start at this time, when the nodes have discovered each other. */
const FIRST_OPERATION_AT_MS = 2_000;
/** The most that the requests of one operation work and send together, so that none has to wait for its long timeout. */
const MAX_TIME_AND_BYTES_PER_OPERATION = { ms: 2_000, bytes: 400_000 } as const;

const GRACEFUL_FAULT_KINDS = ["drain", "drain", "drain", "close", "clog"] as const;
const ALL_FAULT_KINDS = ["drain", "close", "clog", "crash", "cut", "pause", "disconnect", "deaf"] as const;

export function generateServiceTestPlan(seed: string): ServiceTestPlan {
  const picker = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const kinds = picker.pick([
    GRACEFUL_FAULT_KINDS,
    GRACEFUL_FAULT_KINDS,
    ["crash"],
    ALL_FAULT_KINDS,
    ALL_FAULT_KINDS,
  ] as const);
  // A paused node is declared down only after 8 s.
  const restAtMs = picker.between(4_000, kinds === ALL_FAULT_KINDS ? 18_000 : 7_000);
  const faults = Array.from({ length: picker.pick([1, 2, 2, 3, 5]) }, () =>
    generateFault(picker, picker.pick(kinds), restAtMs, kinds !== ALL_FAULT_KINDS),
  );
  // Most requests are under way when a fault starts or ends.
  const edges = faults.flatMap(({ atMs, forMs }) => [atMs, atMs, atMs + forMs]);
  const operations = Array.from({ length: picker.between(2, 10) }, () => {
    const atMs = picker.pick(edges) - picker.between(-20, picker.pick([0, 20, 200, 1_500]));
    return generateRequest(picker, Math.max(FIRST_OPERATION_AT_MS, Math.min(restAtMs, atMs)));
  });
  const maxDelayMs = picker.pick([1, 5, 20, 80]);
  operations.push(...faults.map((fault) => generateRequestsAroundFault(picker, fault.atMs, maxDelayMs)));
  const limits = picker.pick([[1], [1, 2, 4], [1_000], [1_000]]);
  return {
    format: 1,
    workload: SERVICES_WORKLOAD,
    seed,
    concurrency: Array.from({ length: NODE_COUNT }, (_, node) =>
      node !== 1 && picker.withProbability(0.3) ? 0 : picker.pick(limits),
    ),
    delayMs: [0.2, maxDelayMs],
    ...(picker.withProbability(0.3) && { bytesPerSecond: picker.pick([500_000, 2_500_000]) }),
    restAtMs,
    operations: operations.sort((one, other) => one.atMs - other.atMs),
    faults: faults.sort((one, other) => one.atMs - other.atMs),
  };
}

/** Steady requests from shortly before a fault until the other nodes have heard of it, so that some are on their way. */
function generateRequestsAroundFault(
  picker: RandomPicker,
  atMs: number,
  maxDelayMs: number,
): ServiceRequestOperation {
  const kind = picker.pick(["call", "call", "read", "send", "stream"] as const);
  const workMs = picker.pick([0, 0, 20]);
  const node = picker.between(0, NODE_COUNT - 1);
  const timing = { atMs: atMs - 2 * maxDelayMs, count: 16, everyMs: maxDelayMs / 4, workMs };
  return { kind, node, bytes: 0, ...timing, ...(kind === "stream" && { values: 4 }) };
}

function generateRequest(picker: RandomPicker, atMs: number): ServiceRequestOperation {
  const kind = picker.pick(["call", "call", "read", "read", "send", "stream", "stream"] as const);
  const count = picker.pick(kind === "stream" ? [1, 1, 3] : [1, 3, 10, 30]);
  const values = kind === "stream" ? picker.pick([0, 1, 5, 40]) : 1;
  const steps = count * Math.max(1, values);
  const maxStepMs = MAX_TIME_AND_BYTES_PER_OPERATION.ms / steps;
  const pickTimeMs = (): number => picker.between(0, picker.pick([0, 5, maxStepMs, maxStepMs]));
  const sometimes = (fields: Partial<ServiceRequestOperation>): Partial<ServiceRequestOperation> =>
    picker.withProbability(0.15) ? fields : {};
  const patienceMs = picker.between(1, picker.pick([30, MAX_TIME_AND_BYTES_PER_OPERATION.ms / count]));
  const request: ServiceRequestOperation = {
    kind,
    atMs,
    node: picker.between(0, NODE_COUNT - 1),
    count,
    everyMs: picker.pick([0, 1, 10, 50]),
    workMs: pickTimeMs(),
    bytes: picker.pick([0, 0, Math.floor(Math.min(100_000, MAX_TIME_AND_BYTES_PER_OPERATION.bytes / steps))]),
    ...sometimes({ key: picker.pick(["a", "b", "c"]) }),
    ...sometimes({ ignoresSignal: true }),
    ...sometimes({ isUntyped: true }),
    ...sometimes({ ending: "throws" }),
    ...sometimes({ ending: "callsAnotherService" }),
  };
  if (kind === "send") return request;
  const isStream = kind === "stream";
  return {
    ...request,
    ...(isStream && { values, readMs: pickTimeMs(), ...sometimes({ leaveAfter: picker.between(1, 5) }) }),
    ...sometimes({ timeoutMs: patienceMs, ...(!isStream && sometimes({ ending: "waitsForAbort" })) }),
    ...sometimes({
      abortAfterMs: patienceMs,
      ...(picker.withProbability(0.5) && { ending: "waitsForAbort" }),
    }),
  };
}

/** @param isMild spares node 0, sets no deadlines, and keeps delays harmless */
function generateFault(
  picker: RandomPicker,
  kind: (typeof ALL_FAULT_KINDS)[number],
  restAtMs: number,
  isMild: boolean,
): ServiceFault {
  const node = picker.between(isMild && kind !== "clog" ? 1 : 0, NODE_COUNT - 1);
  const to = (node + picker.between(1, NODE_COUNT - 1)) % NODE_COUNT;
  const forMs = picker.between(1, picker.pick([50, 1_000, 3_000, 15_000]));
  const common = { atMs: picker.between(FIRST_OPERATION_AT_MS, restAtMs - 1), forMs, node };
  if (kind === "cut") return { kind, ...common, leases: false };
  if (kind === "deaf") return { kind, ...common, to, share: picker.pick([0.3, 1]) };
  if (kind === "clog")
    return { kind, ...common, to, byMs: picker.between(5, isMild ? MAX_TOLERATED_LINK_DELAY_MS : 3_000) };
  if ((kind === "drain" || kind === "close") && !isMild && picker.withProbability(0.5))
    return { kind, ...common, deadlineMs: picker.between(0, 300) };
  return { kind, ...common };
}
