import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { serviceNamed } from "../../../src/features/services/define.ts";
import { CallFailedError, RollcallError, TimeoutError } from "../../../src/kernel/errors/errors.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import {
  INVARIANT_NO_PARTIAL_RESPONSES,
  INVARIANT_READS_SURVIVE_CRASHES,
  INVARIANT_REQUESTS_END_BY_TIMEOUT,
  INVARIANT_STREAMS_KEEP_ORDER,
  INVARIANT_ZERO_DOWNTIME_RESTART,
} from "./invariants.ts";
import { DEFAULT_REQUEST_TIMEOUT_MS, type PlannedServiceRequest } from "./plan.ts";
import {
  defineServiceUnderTest,
  type ServiceResponse,
  type ServiceSimulation,
  type SimulatedRequest,
} from "./simulation.ts";

function methodStubThatThrows(): never {
  throw new Error("A caller ran a method of its own definition.");
}

const TYPED_SERVICE_DEFINITION = defineServiceUnderTest(methodStubThatThrows, methodStubThatThrows);
const SERVICE_KNOWN_BY_NAME = serviceNamed<typeof TYPED_SERVICE_DEFINITION>(TYPED_SERVICE_DEFINITION.name);

/** Makes one request as a program on `caller` would, and checks its result. Returns undefined if that node is not running. */
export function sendSimulatedServiceRequest(
  world: ServiceSimulation,
  callerNode: NodeInstance,
  plannedRequest: PlannedServiceRequest,
): SimulatedRequest | undefined {
  if (callerNode.state !== "running" || callerNode.node === undefined) return undefined;
  const { cluster, requests } = world;
  const id = requests.length;
  const request: SimulatedRequest = {
    id,
    plannedRequest,
    callerNode,
    sentAtMs: cluster.nowMs,
    methodExecutions: [],
    receivedStreamValueCount: 0,
  };
  requests.push(request);
  world.recordEvent(callerNode.name, `sends ${plannedRequest.kind} ${id}`);
  const { kind, timeoutMs = DEFAULT_REQUEST_TIMEOUT_MS } = plannedRequest;
  // After a pause, all overdue timers fire before any promise callback, so the check needs a second timer.
  const cancelCheck = callerNode.clock.after(timeoutMs, () =>
    callerNode.clock.after(2, () => {
      if (kind !== "stream" && request.endedAtMs === undefined)
        world.reportViolation(INVARIANT_REQUESTS_END_BY_TIMEOUT, `${kind} ${id} is still pending`);
    }),
  );
  const end = (result: string): void => {
    cancelCheck();
    request.endedAtMs = cluster.nowMs;
    world.recordEvent(callerNode.name, `${kind} ${id}: ${result}`);
  };
  callServiceAndCheckResponse(world, callerNode.node, request).then(
    () => end("done"),
    (error: unknown) => {
      request.error = error;
      request.outcomeReportedByError = error instanceof RollcallError ? error.outcome : undefined;
      end(`${String(error)} (outcome ${request.outcomeReportedByError})`);
      checkFailureIsExpected(world, request);
    },
  );
  return request;
}

async function callServiceAndCheckResponse(
  world: ServiceSimulation,
  node: ClusterNode,
  request: SimulatedRequest,
): Promise<void> {
  const { callerNode, id, plannedRequest } = request;
  const {
    abortAfterMs,
    bytes,
    ending,
    isUntyped,
    key,
    kind,
    timeoutMs = DEFAULT_REQUEST_TIMEOUT_MS,
  } = plannedRequest;
  const padding = new Uint8Array(bytes);
  if (kind === "send")
    return node.send({ service: TYPED_SERVICE_DEFINITION.name, key }, { call: "call", args: [id, padding] });
  const controller = abortAfterMs === undefined ? undefined : new AbortController();
  if (abortAfterMs !== undefined)
    callerNode.clock.after(abortAfterMs, () => controller?.abort(new IntentionalAbortError()));
  const type = isUntyped === true ? SERVICE_KNOWN_BY_NAME : TYPED_SERVICE_DEFINITION;
  const handle = node.service(type, { key, timeoutMs, signal: controller?.signal });
  if (kind === "stream") return await readAndCheckStream(world, request, handle.stream(id));
  const answer = await handle[kind](id, padding);
  if (answer.id !== id || answer.wasAborted === true || ending === "throws")
    world.reportViolation(
      INVARIANT_NO_PARTIAL_RESPONSES,
      `${kind} ${id} got ${JSON.stringify({ ...answer, padding: undefined })}`,
    );
}

class IntentionalAbortError extends Error {}

async function readAndCheckStream(
  world: ServiceSimulation,
  request: SimulatedRequest,
  stream: AsyncIterable<ServiceResponse>,
): Promise<void> {
  const { callerNode, id, plannedRequest } = request;
  const { ending, leaveAfter, readMs = 0, values = 0 } = plannedRequest;
  for await (const value of stream) {
    if (value.id !== id || value.index !== request.receivedStreamValueCount)
      world.reportViolation(
        INVARIANT_STREAMS_KEEP_ORDER,
        `value ${request.receivedStreamValueCount} of stream ${id} is ${value.index}`,
      );
    request.receivedStreamValueCount += 1;
    if (request.receivedStreamValueCount === leaveAfter) return;
    if (readMs > 0) await pause(callerNode.clock, readMs);
  }
  if (request.receivedStreamValueCount !== values || ending === "throws" || ending === "waitsForAbort")
    world.reportViolation(
      INVARIANT_NO_PARTIAL_RESPONSES,
      `stream ${id} ended after ${request.receivedStreamValueCount} of ${values} values`,
    );
}

function checkFailureIsExpected(world: ServiceSimulation, request: SimulatedRequest): void {
  const {
    callerNode,
    error,
    id,
    plannedRequest,
    outcomeReportedByError,
    receivedStreamValueCount,
    methodExecutions,
  } = request;
  const { ending, kind, timeoutMs } = plannedRequest;
  world.checkHowOftenRequestRan(request);
  if (kind === "call" && outcomeReportedByError !== undefined)
    world.coveragePoints.add(`a call fails: ${outcomeReportedByError}`);
  const isPlanned =
    error instanceof IntentionalAbortError ||
    (ending === "throws" && error instanceof CallFailedError && methodExecutions.length > 0) ||
    // A short timeout also ends nested calls, and sheds requests that have waited for room.
    (timeoutMs !== undefined &&
      (error instanceof TimeoutError || outcomeReportedByError === "none" || ending !== undefined));
  // A drain does not wait for the calls that its own node makes.
  if (isPlanned || callerNode.state !== "running") return;
  if (receivedStreamValueCount > 0) world.coveragePoints.add("a stream breaks off");
  const seen = `${kind} ${id} of ${callerNode.name}: ${String(error)}`;
  const { faults } = world.servicePlan;
  if (world.faultsCannotFailRequests) world.reportViolation(INVARIANT_ZERO_DOWNTIME_RESTART, seen);
  const hasFewCrashes = faults.length <= 2 && faults.every((fault) => fault.kind === "crash");
  if (kind === "read" && ending === undefined && hasFewCrashes)
    world.reportViolation(INVARIANT_READS_SURVIVE_CRASHES, seen);
}
