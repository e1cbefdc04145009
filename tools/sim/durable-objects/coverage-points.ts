import { CALLBACKS_THAT_MAY_HANG } from "./plan.ts";

/**
 * The coverage points that a batch of object simulations must reach. A missing one means the plans have become too
 * mild.
 */
export const REQUIRED_OBJECT_COVERAGE_POINTS: readonly string[] = [
  "BUS_CLOSED, unknown",
  "CALL_FAILED, unsaved",
  "NODE_DOWN, unknown",
  "OBJECT_MOVED, unknown",
  "OBJECT_MOVED, unsaved",
  "TIMEOUT, none",
  "TIMEOUT, unknown",
  "a call is forwarded",
  "a call cycle is rejected",
  "two call chains form a cycle",
  "a claim is superseded",
  "a call with an id restarts",
  "a call with an id is answered again",
  "a read succeeds",
  "a hang is reported",
  "a singleton's state is handed over",
  "a singleton fails over after a hang",
  "a slow store answers",
  "a strict name is held",
  "a singleton starts: available",
  "a singleton starts: strict",
  "onStop calls another object",
  "onAlarm saves, then: crash",
  "onAlarm saves, then: throw",
  ...CALLBACKS_THAT_MAY_HANG.map((callback) => `${callback} hangs`),
  "a save is superseded",
  "a save fails",
  "an alarm is postponed",
  "an alarm fires",
  "an object stops: drained",
  "an object stops: ended",
  "an object stops: idle",
  "an object stops: moved",
];
