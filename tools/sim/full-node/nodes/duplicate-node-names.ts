import { DuplicateNodeError } from "../../../../src/kernel/errors/errors.ts";
import { MAX_FAILURE_DETECTION_MS } from "../../checking/time-bounds.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";

/** A healthy node rejects a duplicate of its name within this time. */
const DUPLICATE_REJECTION_DEADLINE_MS = 2_000;

/** Starts a second node with a running node's name, and checks that it fails with an error that identifies the first. */
export function checkDuplicateNodeIsRejected(
  record: SimulationRecorder,
  { simulatedNode, node }: TestApp,
): void {
  const { cluster } = record;
  const atMs = cluster.nowMs;
  record.duplicateNodeStopTimesMs.set(node.id, Number.POSITIVE_INFINITY);
  const end = (): void => void record.duplicateNodeStopTimesMs.set(node.id, cluster.nowMs);
  const mayBeUnreachable = (): boolean =>
    simulatedNode.state !== "running" ||
    record.wasAffectedByFault(atMs - MAX_FAILURE_DETECTION_MS, cluster.nowMs, [simulatedNode.name]);
  cluster.startNamesake(simulatedNode.name).then(
    (duplicate) => {
      if (!mayBeUnreachable())
        record.reportViolation("node names are unique", `${duplicate.id} started while ${node.id} runs`);
      void duplicate.stop().then(end);
    },
    (error: unknown) => {
      end();
      record.recordTraceEvent(simulatedNode.name, `its namesake: ${String(error)}`);
      record.recordCoverage("a duplicate node name is refused");
      if (mayBeUnreachable()) return;
      const isExpectedError = error instanceof DuplicateNodeError && error.other === node.id;
      if (!isExpectedError || cluster.nowMs - atMs > DUPLICATE_REJECTION_DEADLINE_MS)
        record.reportViolation(
          "node names are unique",
          `beside ${node.id}, after ${cluster.nowMs - atMs} ms: ${String(error)}`,
        );
    },
  );
}
