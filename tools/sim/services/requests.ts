import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { serviceNamed } from "../../../src/features/services/define.ts";
import { pause } from "../../../src/kernel/clock.ts";
import { CallFailedError, RollcallError, TimeoutError } from "../../../src/kernel/errors.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import {
  INVARIANT_NO_REQUEST_FAILS_DURING_GRACEFUL_RESTART,
  INVARIANT_SERVICE_READS_SURVIVE_INSTANCE_CRASHES,
  INVARIANT_SERVICE_REQUESTS_SETTLE_BY_TIMEOUT,
  INVARIANT_SERVICE_RESPONSES_ARE_NEVER_PARTIAL,
  INVARIANT_SERVICE_STREAM_VALUES_KEEP_ORDER,
} from "./invariants.ts";
import { DEFAULT_REQUEST_TIMEOUT_MS, type ServiceRequestOperation } from "./plan.ts";
import {
  defineServiceUnderTest,
  type ServiceResponse,
  type ServiceSimulation,
  type SimulatedRequest,
} from "./world.ts";

function throwIfStubIsCalled(): never {
  throw new Error("A caller ran a method of its own definition.");
}

const TYPED_SERVICE_DEFINITION = defineServiceUnderTest(throwIfStubIsCalled, throwIfStubIsCalled);
const UNTYPED_SERVICE_DEFINITION = serviceNamed<typeof TYPED_SERVICE_DEFINITION>(
  TYPED_SERVICE_DEFINITION.name,
);

/** Makes one request as a program on `caller` would, and checks its result. Returns undefined if that node is not running. */
export function startRequest(
  world: ServiceSimulation,
  caller: NodeInstance,
  operation: ServiceRequestOperation,
): SimulatedRequest | undefined {
  if (caller.state !== "running" || caller.node === undefined) return undefined;
  const { nodes, requests } = world;
  const id = requests.length;
  const request: SimulatedRequest = {
    id,
    operation,
    caller,
    sentAtMs: nodes.nowMs,
    runs: [],
    receivedValues: 0,
  };
  requests.push(request);
  world.recordEvent(caller.name, `sends ${operation.kind} ${id}`);
  const { kind, timeoutMs = DEFAULT_REQUEST_TIMEOUT_MS } = operation;
  // After a pause, all overdue timers fire before any promise callback, so the check needs a second timer.
  const cancelCheck = caller.clock.after(timeoutMs, () =>
    caller.clock.after(2, () => {
      if (kind !== "stream" && request.endedAtMs === undefined)
        world.fail(INVARIANT_SERVICE_REQUESTS_SETTLE_BY_TIMEOUT, `${kind} ${id} is still pending`);
    }),
  );
  const end = (result: string): void => {
    cancelCheck();
    request.endedAtMs = nodes.nowMs;
    world.recordEvent(caller.name, `${kind} ${id}: ${result}`);
  };
  sendRequestAndCheckResponse(world, caller.node, request).then(
    () => end("done"),
    (error: unknown) => {
      request.error = error;
      request.outcome = error instanceof RollcallError ? error.outcome : undefined;
      end(`${String(error)} (outcome ${request.outcome})`);
      checkRequestFailureIsAllowed(world, request);
    },
  );
  return request;
}

async function sendRequestAndCheckResponse(
  world: ServiceSimulation,
  node: ClusterNode,
  request: SimulatedRequest,
): Promise<void> {
  const { caller, id, operation } = request;
  const {
    abortAfterMs,
    bytes,
    ending,
    isUntyped,
    key,
    kind,
    timeoutMs = DEFAULT_REQUEST_TIMEOUT_MS,
  } = operation;
  const padding = new Uint8Array(bytes);
  if (kind === "send")
    return node.send({ service: TYPED_SERVICE_DEFINITION.name, key }, { call: "call", args: [id, padding] });
  const controller = abortAfterMs === undefined ? undefined : new AbortController();
  if (abortAfterMs !== undefined)
    caller.clock.after(abortAfterMs, () => controller?.abort(new PlannedAbortError()));
  const type = isUntyped === true ? UNTYPED_SERVICE_DEFINITION : TYPED_SERVICE_DEFINITION;
  const handle = node.service(type, { key, timeoutMs, signal: controller?.signal });
  if (kind === "stream") return await readStream(world, request, handle.stream(id));
  const answer = await handle[kind](id, padding);
  if (answer.id !== id || answer.wasAborted === true || ending === "throws")
    world.fail(
      INVARIANT_SERVICE_RESPONSES_ARE_NEVER_PARTIAL,
      `${kind} ${id} got ${JSON.stringify({ ...answer, padding: undefined })}`,
    );
}

class PlannedAbortError extends Error {}

async function readStream(
  world: ServiceSimulation,
  request: SimulatedRequest,
  stream: AsyncIterable<ServiceResponse>,
): Promise<void> {
  const { caller, id, operation } = request;
  const { ending, leaveAfter, readMs = 0, values = 0 } = operation;
  for await (const value of stream) {
    if (value.id !== id || value.index !== request.receivedValues)
      world.fail(
        INVARIANT_SERVICE_STREAM_VALUES_KEEP_ORDER,
        `value ${request.receivedValues} of stream ${id} is ${value.index}`,
      );
    request.receivedValues += 1;
    if (request.receivedValues === leaveAfter) return;
    if (readMs > 0) await pause(caller.clock, readMs);
  }
  if (request.receivedValues !== values || ending === "throws" || ending === "waitsForAbort")
    world.fail(
      INVARIANT_SERVICE_RESPONSES_ARE_NEVER_PARTIAL,
      `stream ${id} ended after ${request.receivedValues} of ${values} values`,
    );
}

function checkRequestFailureIsAllowed(world: ServiceSimulation, request: SimulatedRequest): void {
  const { caller, error, id, operation, outcome, receivedValues, runs } = request;
  const { ending, kind, timeoutMs } = operation;
  world.checkRequestExecutionCount(request);
  if (kind === "call" && outcome !== undefined) world.coverage.add(`a call fails: ${outcome}`);
  const isPlanned =
    error instanceof PlannedAbortError ||
    (ending === "throws" && error instanceof CallFailedError && runs.length > 0) ||
    // A short timeout also ends nested calls, and sheds requests that have waited for room.
    (timeoutMs !== undefined &&
      (error instanceof TimeoutError || outcome === "none" || ending !== undefined));
  // A drain does not wait for the calls that its own node makes.
  if (isPlanned || caller.state !== "running") return;
  if (receivedValues > 0) world.coverage.add("a stream breaks off");
  const seen = `${kind} ${id} of ${caller.name}: ${String(error)}`;
  const { faults } = world.settings;
  if (world.isGraceful) world.fail(INVARIANT_NO_REQUEST_FAILS_DURING_GRACEFUL_RESTART, seen);
  const hasFewCrashes = faults.length <= 2 && faults.every((fault) => fault.kind === "crash");
  if (kind === "read" && ending === undefined && hasFewCrashes)
    world.fail(INVARIANT_SERVICE_READS_SURVIVE_INSTANCE_CRASHES, seen);
}
