import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { serviceNamed } from "../../../src/features/services/define.ts";
import { pause } from "../../../src/kernel/clock.ts";
import { CallFailedError, RollcallError, TimeoutError } from "../../../src/kernel/errors.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import {
  ANSWERS_ARE_COMPLETE,
  GRACEFUL_REPLACEMENTS_FAIL_NOTHING,
  READS_SURVIVE_CRASHES,
  REQUESTS_END_IN_TIME,
  STREAM_VALUES_KEEP_ORDER,
} from "./invariants.ts";
import { LONG_TIMEOUT_MS, type RequestOperation } from "./plan.ts";
import { type Answer, defineWorkService, type ServiceSimulation, type SimulatedRequest } from "./world.ts";

function neverRuns(): never {
  throw new Error("A caller ran a method of its own definition.");
}

const TYPED_SERVICE = defineWorkService(neverRuns, neverRuns);
const UNTYPED_SERVICE = serviceNamed<typeof TYPED_SERVICE>(TYPED_SERVICE.name);

/** Makes one request as a program on `caller` would, and checks its result. Returns undefined if that node is not running. */
export function startRequest(
  world: ServiceSimulation,
  caller: NodeInstance,
  operation: RequestOperation,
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
  const { kind, timeoutMs = LONG_TIMEOUT_MS } = operation;
  // After a pause, all overdue timers fire before any promise callback, so the check needs a second timer.
  const cancelCheck = caller.clock.after(timeoutMs, () =>
    caller.clock.after(2, () => {
      if (kind !== "stream" && request.endedAtMs === undefined)
        world.fail(REQUESTS_END_IN_TIME, `${kind} ${id} is still pending`);
    }),
  );
  const end = (result: string): void => {
    cancelCheck();
    request.endedAtMs = nodes.nowMs;
    world.recordEvent(caller.name, `${kind} ${id}: ${result}`);
  };
  perform(world, caller.node, request).then(
    () => end("done"),
    (error: unknown) => {
      request.error = error;
      request.outcome = error instanceof RollcallError ? error.outcome : undefined;
      end(`${String(error)} (outcome ${request.outcome})`);
      checkFailure(world, request);
    },
  );
  return request;
}

async function perform(
  world: ServiceSimulation,
  node: ClusterNode,
  request: SimulatedRequest,
): Promise<void> {
  const { caller, id, operation } = request;
  const { abortAfterMs, bytes, ending, isUntyped, key, kind, timeoutMs = LONG_TIMEOUT_MS } = operation;
  const padding = new Uint8Array(bytes);
  if (kind === "send")
    return node.send({ service: TYPED_SERVICE.name, key }, { call: "call", args: [id, padding] });
  const controller = abortAfterMs === undefined ? undefined : new AbortController();
  if (abortAfterMs !== undefined)
    caller.clock.after(abortAfterMs, () => controller?.abort(new AbortedByPlan()));
  const type = isUntyped === true ? UNTYPED_SERVICE : TYPED_SERVICE;
  const handle = node.service(type, { key, timeoutMs, signal: controller?.signal });
  if (kind === "stream") return await readStream(world, request, handle.stream(id));
  const answer = await handle[kind](id, padding);
  if (answer.id !== id || answer.wasAborted === true || ending === "throws")
    world.fail(
      ANSWERS_ARE_COMPLETE,
      `${kind} ${id} got ${JSON.stringify({ ...answer, padding: undefined })}`,
    );
}

class AbortedByPlan extends Error {}

async function readStream(
  world: ServiceSimulation,
  request: SimulatedRequest,
  stream: AsyncIterable<Answer>,
): Promise<void> {
  const { caller, id, operation } = request;
  const { ending, leaveAfter, readMs = 0, values = 0 } = operation;
  for await (const value of stream) {
    if (value.id !== id || value.index !== request.receivedValues)
      world.fail(
        STREAM_VALUES_KEEP_ORDER,
        `value ${request.receivedValues} of stream ${id} is ${value.index}`,
      );
    request.receivedValues += 1;
    if (request.receivedValues === leaveAfter) return;
    if (readMs > 0) await pause(caller.clock, readMs);
  }
  if (request.receivedValues !== values || ending === "throws" || ending === "waitsForAbort")
    world.fail(
      ANSWERS_ARE_COMPLETE,
      `stream ${id} ended after ${request.receivedValues} of ${values} values`,
    );
}

function checkFailure(world: ServiceSimulation, request: SimulatedRequest): void {
  const { caller, error, id, operation, outcome, receivedValues, runs } = request;
  const { ending, kind, timeoutMs } = operation;
  world.checkRuns(request);
  if (kind === "call" && outcome !== undefined) world.coverage.add(`a call fails: ${outcome}`);
  const isPlanned =
    error instanceof AbortedByPlan ||
    (ending === "throws" && error instanceof CallFailedError && runs.length > 0) ||
    // A short timeout also ends nested calls, and sheds requests that have waited for room.
    (timeoutMs !== undefined &&
      (error instanceof TimeoutError || outcome === "none" || ending !== undefined));
  // A drain does not wait for the calls that its own node makes.
  if (isPlanned || caller.state !== "running") return;
  if (receivedValues > 0) world.coverage.add("a stream breaks off");
  const seen = `${kind} ${id} of ${caller.name}: ${String(error)}`;
  const { faults } = world.settings;
  if (world.isGraceful) world.fail(GRACEFUL_REPLACEMENTS_FAIL_NOTHING, seen);
  const hasFewCrashes = faults.length <= 2 && faults.every((fault) => fault.kind === "crash");
  if (kind === "read" && ending === undefined && hasFewCrashes) world.fail(READS_SURVIVE_CRASHES, seen);
}
