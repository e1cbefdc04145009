import { SeededRandom } from "../../../src/kernel/random.ts";
import { SERVICES_WORKLOAD } from "../plans/base-plan.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import {
  MAX_TOLERATED_LINK_DELAY_MS,
  NODE_COUNT,
  type PlannedServiceRequest,
  type ServiceFault,
  type ServiceTestPlan,
} from "./plan.ts";

/** Operations start at this time, when the nodes have discovered each other. */
const FIRST_OPERATION_AT_MS = 2_000;
/** The most that the requests of one operation work and send together, so that none has to wait for its long timeout. */
const REQUEST_SERIES_WORK_BUDGET = { ms: 2_000, bytes: 400_000 } as const;

const FAULTS_THAT_FAIL_NO_REQUESTS = ["drain", "drain", "drain", "close", "clog"] as const;
const ALL_FAULT_KINDS = ["drain", "close", "clog", "crash", "cut", "pause", "disconnect", "deaf"] as const;

export function generateServiceTestPlan(seed: string): ServiceTestPlan {
  const picker = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const kinds = picker.pickOneOf([
    FAULTS_THAT_FAIL_NO_REQUESTS,
    FAULTS_THAT_FAIL_NO_REQUESTS,
    ["crash"],
    ALL_FAULT_KINDS,
    ALL_FAULT_KINDS,
  ] as const);
  // A paused node is declared down only after 8 s.
  const restAtMs = picker.integerBetween(4_000, kinds === ALL_FAULT_KINDS ? 18_000 : 7_000);
  const faults = Array.from({ length: picker.pickOneOf([1, 2, 2, 3, 5]) }, () =>
    generateFault(picker, picker.pickOneOf(kinds), restAtMs, kinds !== ALL_FAULT_KINDS),
  );
  // Most requests are under way when a fault starts or ends.
  const edges = faults.flatMap(({ atMs, forMs }) => [atMs, atMs, atMs + forMs]);
  const operations = Array.from({ length: picker.integerBetween(2, 10) }, () => {
    const atMs = picker.pickOneOf(edges) - picker.integerBetween(-20, picker.pickOneOf([0, 20, 200, 1_500]));
    return generateRequest(picker, Math.max(FIRST_OPERATION_AT_MS, Math.min(restAtMs, atMs)));
  });
  const maxDelayMs = picker.pickOneOf([1, 5, 20, 80]);
  operations.push(...faults.map((fault) => generateRequestsOverlappingFault(picker, fault.atMs, maxDelayMs)));
  const limits = picker.pickOneOf([[1], [1, 2, 4], [1_000], [1_000]]);
  return {
    format: 1,
    workload: SERVICES_WORKLOAD,
    seed,
    concurrency: Array.from({ length: NODE_COUNT }, (_, node) =>
      node !== 1 && picker.trueWithProbability(0.3) ? 0 : picker.pickOneOf(limits),
    ),
    delayMs: [0.2, maxDelayMs],
    ...(picker.trueWithProbability(0.3) && { bytesPerSecond: picker.pickOneOf([500_000, 2_500_000]) }),
    restAtMs,
    operations: operations.sort((one, other) => one.atMs - other.atMs),
    faults: faults.sort((one, other) => one.atMs - other.atMs),
  };
}

/** Steady requests from shortly before a fault until the other nodes have heard of it, so that some are on their way. */
function generateRequestsOverlappingFault(
  picker: RandomPicker,
  atMs: number,
  maxDelayMs: number,
): PlannedServiceRequest {
  const kind = picker.pickOneOf(["call", "call", "read", "send", "stream"] as const);
  const workMs = picker.pickOneOf([0, 0, 20]);
  const node = picker.integerBetween(0, NODE_COUNT - 1);
  const timing = { atMs: atMs - 2 * maxDelayMs, count: 16, everyMs: maxDelayMs / 4, workMs };
  return { kind, node, bytes: 0, ...timing, ...(kind === "stream" && { values: 4 }) };
}

function generateRequest(picker: RandomPicker, atMs: number): PlannedServiceRequest {
  const kind = picker.pickOneOf(["call", "call", "read", "read", "send", "stream", "stream"] as const);
  const count = picker.pickOneOf(kind === "stream" ? [1, 1, 3] : [1, 3, 10, 30]);
  const values = kind === "stream" ? picker.pickOneOf([0, 1, 5, 40]) : 1;
  const steps = count * Math.max(1, values);
  const maxStepMs = REQUEST_SERIES_WORK_BUDGET.ms / steps;
  const pickTimeMs = (): number => picker.integerBetween(0, picker.pickOneOf([0, 5, maxStepMs, maxStepMs]));
  const sometimes = (fields: Partial<PlannedServiceRequest>): Partial<PlannedServiceRequest> =>
    picker.trueWithProbability(0.15) ? fields : {};
  const patienceMs = picker.integerBetween(1, picker.pickOneOf([30, REQUEST_SERIES_WORK_BUDGET.ms / count]));
  const request: PlannedServiceRequest = {
    kind,
    atMs,
    node: picker.integerBetween(0, NODE_COUNT - 1),
    count,
    everyMs: picker.pickOneOf([0, 1, 10, 50]),
    workMs: pickTimeMs(),
    bytes: picker.pickOneOf([0, 0, Math.floor(Math.min(100_000, REQUEST_SERIES_WORK_BUDGET.bytes / steps))]),
    ...sometimes({ key: picker.pickOneOf(["a", "b", "c"]) }),
    ...sometimes({ ignoresSignal: true }),
    ...sometimes({ isUntyped: true }),
    ...sometimes({ ending: "throws" }),
    ...sometimes({ ending: "callsAnotherService" }),
  };
  if (kind === "send") return request;
  const isStream = kind === "stream";
  return {
    ...request,
    ...(isStream && {
      values,
      readMs: pickTimeMs(),
      ...sometimes({ leaveAfter: picker.integerBetween(1, 5) }),
    }),
    ...sometimes({ timeoutMs: patienceMs, ...(!isStream && sometimes({ ending: "waitsForAbort" })) }),
    ...sometimes({
      abortAfterMs: patienceMs,
      ...(picker.trueWithProbability(0.5) && { ending: "waitsForAbort" }),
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
  const node = picker.integerBetween(isMild && kind !== "clog" ? 1 : 0, NODE_COUNT - 1);
  const to = (node + picker.integerBetween(1, NODE_COUNT - 1)) % NODE_COUNT;
  const forMs = picker.integerBetween(1, picker.pickOneOf([50, 1_000, 3_000, 15_000]));
  const common = { atMs: picker.integerBetween(FIRST_OPERATION_AT_MS, restAtMs - 1), forMs, node };
  if (kind === "cut") return { kind, ...common, leases: false };
  if (kind === "deaf") return { kind, ...common, to, share: picker.pickOneOf([0.3, 1]) };
  if (kind === "clog")
    return {
      kind,
      ...common,
      to,
      byMs: picker.integerBetween(5, isMild ? MAX_TOLERATED_LINK_DELAY_MS : 3_000),
    };
  if ((kind === "drain" || kind === "close") && !isMild && picker.trueWithProbability(0.5))
    return { kind, ...common, deadlineMs: picker.integerBetween(0, 300) };
  return { kind, ...common };
}
