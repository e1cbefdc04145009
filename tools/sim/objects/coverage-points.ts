import { HANGABLE_CALLBACKS } from "./plan.ts";

/**
 * The coverage points that a batch of object simulations must reach. A missing one means the plans have become too
 * mild.
 */
export const EXPECTED_OBJECT_COVERAGE: readonly string[] = [
  "BUS_CLOSED, unknown",
  "CALL_FAILED, unsaved",
  "NODE_DOWN, unknown",
  "OBJECT_MOVED, unknown",
  "OBJECT_MOVED, unsaved",
  "TIMEOUT, none",
  "TIMEOUT, unknown",
  "a call is sent on",
  "a circle",
  "a circle with two beginnings",
  "a claim comes too late",
  "a named call begins again",
  "a named call was answered before",
  "a read",
  "a hang is reported",
  "a singleton is handed a state",
  "a singleton moves on from a hang",
  "a slow store answers",
  "a strict name is held",
  "a singleton starts: available",
  "a singleton starts: strict",
  "onStop calls another object",
  "onAlarm saves, then: crash",
  "onAlarm saves, then: throw",
  ...HANGABLE_CALLBACKS.map((callback) => `${callback} hangs`),
  "a save comes too late",
  "a save fails",
  "an alarm is put off",
  "an alarm rings",
  "an object stops: drained",
  "an object stops: ended",
  "an object stops: idle",
  "an object stops: moved",
];
