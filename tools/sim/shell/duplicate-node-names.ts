import { DuplicateNodeError } from "../../../src/kernel/errors.ts";
import { MAX_FAULT_DETECTION_TIME_MS } from "../time-bounds.ts";
import type { SimulatedProgram } from "./simulated-program.ts";
import type { SimulationRecord } from "./simulation-record.ts";

/** A healthy node rejects a duplicate of its name within this time. */
const DUPLICATE_REJECTION_DEADLINE_MS = 2_000;

/** Starts a second node with a running node's name, and checks that it fails with an error that identifies the first. */
export function checkDuplicateNodeName(record: SimulationRecord, { member, node }: SimulatedProgram): void {
  const { world } = record;
  const atMs = world.nowMs;
  record.duplicateNodeStopTimesMs.set(node.id, Number.POSITIVE_INFINITY);
  const end = (): void => void record.duplicateNodeStopTimesMs.set(node.id, world.nowMs);
  const mayBeUnreachable = (): boolean =>
    member.state !== "running" ||
    record.wasAffectedByFault(atMs - MAX_FAULT_DETECTION_TIME_MS, world.nowMs, [member.name]);
  world.startNamesake(member.name).then(
    (duplicate) => {
      if (!mayBeUnreachable())
        record.fail("node names are unique", `${duplicate.id} started while ${node.id} runs`);
      void duplicate.stop().then(end);
    },
    (error: unknown) => {
      end();
      record.recordObservation(member.name, `its namesake: ${String(error)}`);
      record.recordCoverage("a duplicate node name is refused");
      if (mayBeUnreachable()) return;
      const isExpectedError = error instanceof DuplicateNodeError && error.other === node.id;
      if (!isExpectedError || world.nowMs - atMs > DUPLICATE_REJECTION_DEADLINE_MS)
        record.fail(
          "node names are unique",
          `beside ${node.id}, after ${world.nowMs - atMs} ms: ${String(error)}`,
        );
    },
  );
}
