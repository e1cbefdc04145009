import {
  INVARIANT_KEEPS_LEASES,
  INVARIANT_NO_RESTART,
  INVARIANT_NOT_SUSPECTED,
  INVARIANT_NOTICED,
  INVARIANT_SETTLES,
  INVARIANT_SHOWS,
  INVARIANT_SUCCEEDS,
} from "../../../tools/sim/liveness/invariants.ts";
import type { Mutant } from "./mutant.ts";

const LEASE_DRIVER = "src/node/strict/driver.ts";
const MEMBERSHIP = "src/monitor/membership.ts";
const LOST_CALLS = "src/runtime/calls/lost-calls.ts";

/** Bugs that show only on a busy node, or if frames vanish without a reconnect. */
export const LIVENESS: readonly Mutant[] = [
  {
    name: "silent loss: a lost call is found only after a reconnect",
    tier: "liveness",
    edits: [{ file: LOST_CALLS, find: "this.ask(readers, calls);", replace: "" }],
    detectedBy: [INVARIANT_SETTLES],
    seeds: 40,
  },
  {
    name: "silent loss: a lost cancellation is not repeated",
    tier: "liveness",
    edits: [{ file: LOST_CALLS, find: "this.#repeatCancellations(new Set(readers));", replace: "" }],
    detectedBy: [INVARIANT_SHOWS],
    seeds: 400,
  },
  {
    name: "busy node: heartbeats slow down with each job",
    tier: "liveness",
    edits: [{ file: MEMBERSHIP, find: "this.#beatAtMs -= elapsedMs - countedMs;", replace: "" }],
    detectedBy: [INVARIANT_NOT_SUSPECTED],
    seeds: 200,
  },
  {
    name: "busy node: its jobs hardly count as a peer's silence",
    tier: "liveness",
    edits: [
      {
        file: MEMBERSHIP,
        find: "this.#clock.advance(now.monotonicMs, this.#maxStepMs)",
        replace: "this.#clock.advance(now.monotonicMs)",
      },
    ],
    detectedBy: [INVARIANT_NOTICED],
    seeds: 100,
  },
  {
    name: "busy node: a late renewal waits for two more jobs",
    tier: "liveness",
    edits: [
      {
        file: LEASE_DRIVER,
        find: 'this.#machineDriver.onLateTurn(() => this.feed({ kind: "tick" }));',
        replace: "",
      },
    ],
    detectedBy: [INVARIANT_KEEPS_LEASES, INVARIANT_NO_RESTART],
    seeds: 300,
  },
  {
    name: "busy node: its jobs count against lease servers",
    tier: "liveness",
    edits: [
      {
        file: "src/lease/quorum/core.ts",
        find: "this.now.monotonicMs - this.#stalledMs;",
        replace: "this.now.monotonicMs;",
      },
    ],
    detectedBy: [INVARIANT_SETTLES, INVARIANT_SUCCEEDS, INVARIANT_KEEPS_LEASES, INVARIANT_NO_RESTART],
    seeds: 100,
  },
  {
    name: "busy node: other waiters take the lock that is reserved for it",
    tier: "liveness",
    edits: [
      {
        file: "src/lease/quorum/acquisition.ts",
        find: "Math.max(0, ...owners.map(core.jobMsOf))",
        replace: "0",
      },
    ],
    detectedBy: [INVARIANT_SETTLES, INVARIANT_SUCCEEDS],
    seeds: 200,
  },
  {
    name: "busy node: a late timer sends nothing until it fires",
    tier: "liveness",
    edits: [
      {
        file: "src/runtime/scheduling/deadline-timer.ts",
        find: "this.#isDeferring = true;\n      this.onLateTurn?.();",
        replace: "this.#isDeferring = true;",
      },
    ],
    detectedBy: [INVARIANT_NOT_SUSPECTED, INVARIANT_KEEPS_LEASES, INVARIANT_NO_RESTART],
    seeds: 200,
  },
];
