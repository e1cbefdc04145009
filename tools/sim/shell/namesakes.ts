import { DuplicateNodeError } from "../../../src/kernel/errors.ts";
import { FAULT_EFFECT_MS } from "../time-bounds.ts";
import type { Program } from "./program.ts";
import type { RunRecord } from "./record.ts";

/** A healthy node rejects a duplicate of its name within this time. */
const TOLD_MS = 2_000;

/** Starts a second node with a running node's name, and checks that it fails with an error that identifies the first. */
export function startNamesake(record: RunRecord, { member, node }: Program): void {
  const { world } = record;
  const atMs = world.nowMs;
  record.namesakes.set(node.id, Number.POSITIVE_INFINITY);
  const end = (): void => void record.namesakes.set(node.id, world.nowMs);
  const isExcused = (): boolean =>
    member.state !== "running" || record.wasDisturbed(atMs - FAULT_EFFECT_MS, world.nowMs, [member.name]);
  world.startNamesake(member.name).then(
    (namesake) => {
      if (!isExcused()) record.fail("one node has a name", `${namesake.id} has started beside ${node.id}`);
      void namesake.stop().then(end);
    },
    (error: unknown) => {
      end();
      record.observe(member.name, `its namesake: ${String(error)}`);
      record.mark("a namesake is refused");
      if (isExcused()) return;
      const isTold = error instanceof DuplicateNodeError && error.other === node.id;
      if (!isTold || world.nowMs - atMs > TOLD_MS)
        record.fail(
          "one node has a name",
          `beside ${node.id}, after ${world.nowMs - atMs} ms: ${String(error)}`,
        );
    },
  );
}
