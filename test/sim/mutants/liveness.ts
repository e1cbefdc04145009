import {
  INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
  INVARIANT_LEASE_HISTORY_IS_LINEARIZABLE,
} from "../../../tools/sim/leases/invariants.ts";
import {
  INVARIANT_KEEPS_LEASES,
  INVARIANT_KEEPS_NAMES,
  INVARIANT_MEETS,
  INVARIANT_NO_RESTART,
  INVARIANT_NOT_DOWN,
  INVARIANT_NOT_SUSPECTED,
  INVARIANT_NOTICED,
  INVARIANT_SAVES,
  INVARIANT_SETTLES,
  INVARIANT_SUCCEEDS,
  INVARIANT_WAITS_FOR_ARBITER,
} from "../../../tools/sim/liveness/invariants.ts";
import type { Mutant } from "./mutant.ts";

const LEASE_DRIVER = "src/node/strict/driver.ts";
const MEMBERSHIP = "src/monitor/membership.ts";

/** Bugs that show only on a busy node, or if frames vanish without a reconnect. */
export const LIVENESS: readonly Mutant[] = [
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
        find: 'this.#machineDriver.timer.onLateTurn = () => this.feed({ kind: "tick" });',
        replace: "",
      },
      { file: "src/node/effects.ts", find: "leases.driver.tickIfDue()", replace: "{}" },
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
        find: "this.now.monotonicMs - this.stalledMs;",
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
        find: "this.port.busyTurns.has(this.name)",
        replace: "false",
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
  {
    name: "busy node: it renews no earlier after a stall",
    tier: "leases",
    edits: [
      {
        file: "src/lease/quorum/server-session.ts",
        find: "sent.atMs + everyMs",
        replace: "sent.atMs + renewEveryMs",
      },
    ],
    detectedBy: [INVARIANT_KEEPS_LEASES],
    seeds: 500,
  },
  {
    name: "busy node: it replaces a session before it has read the reply",
    tier: "leases",
    edits: [
      {
        file: "src/lease/quorum/server-session.ts",
        find: "stalledMs > 0 ? stalledMs + this.#core.requestMs : replyMs",
        replace: "replyMs",
      },
    ],
    detectedBy: [INVARIANT_SETTLES],
    seeds: 500,
  },
  {
    name: "busy node: a round of lease requests times out during a job",
    tier: "leases",
    edits: [
      {
        file: "src/lease/quorum/core.ts",
        find: "afterListening(this, this.requestMs, run)",
        replace: "this.after(this.requestMs, run)",
      },
    ],
    detectedBy: [INVARIANT_SETTLES],
    seeds: 500,
  },
  {
    name: "busy node: its jobs prolong its leases",
    tier: "leases",
    edits: [
      {
        file: "src/lease/quorum/core.ts",
        find: "this.stalledMs = now.stalledMs ?? this.stalledMs;",
        replace:
          "this.elapsedMs -= (now.stalledMs ?? this.stalledMs) - this.stalledMs; this.stalledMs = now.stalledMs ?? this.stalledMs;",
      },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER, INVARIANT_LEASE_HISTORY_IS_LINEARIZABLE],
    seeds: 500,
  },
  {
    name: "busy node: nonces expire although deadAfterMs is raised",
    edits: [
      { file: MEMBERSHIP, find: "new Handshake(options.times.deadAfterMs,", replace: "new Handshake(0," },
    ],
    detectedBy: [INVARIANT_MEETS],
    seeds: 500,
  },
  {
    name: "busy node: it skips an arbiter during its own jobs",
    edits: [{ file: "src/machine/node-machine.ts", find: "2 * this.ownJobMs()", replace: "0" }],
    detectedBy: ["no clash without partition or crash"],
    seeds: 500,
  },
  {
    name: "busy node: its late reply is taken for a full link",
    edits: [{ file: "src/monitor/server-paths.ts", find: " + 2 * witness.jobMs", replace: "" }],
    detectedBy: [INVARIANT_NOTICED],
    seeds: 500,
  },
  {
    name: "busy node: its two reads of a free name take too long",
    tier: "leases",
    edits: [{ file: "src/lease/quorum/lookup.ts", find: "< times.lifeMs", replace: "< times.lifeMs / 2" }],
    detectedBy: [INVARIANT_SETTLES, INVARIANT_SUCCEEDS],
    seeds: 500,
  },
  {
    name: "silent loss: a peer is suspected before it is asked",
    edits: [
      {
        file: "src/monitor/limits.ts",
        find: "PINGS_BEFORE_SUSPICION = 3",
        replace: "PINGS_BEFORE_SUSPICION = 0",
      },
    ],
    detectedBy: [INVARIANT_NOT_SUSPECTED],
    seeds: 500,
  },
  {
    name: "busy node: it is skipped as an arbiter",
    edits: [{ file: "src/machine/node-machine.ts", find: "2 * this.jobMsOf(node)", replace: "0" }],
    detectedBy: [INVARIANT_WAITS_FOR_ARBITER],
    seeds: 500,
  },
  {
    name: "busy node: its last job counts as silence before it has read",
    edits: [{ file: "src/monitor/detector.ts", find: "this.#setLag(this.#busLagMs, jobMs);", replace: "" }],
    detectedBy: [INVARIANT_NOT_SUSPECTED],
    seeds: 500,
  },
  {
    name: "busy node: it forgets failed probes during a job",
    edits: [
      {
        file: "src/monitor/disconnect-tracker.ts",
        find: "Math.max(lastNewsMs(evidence), this.#freshFromMs)",
        replace: "lastNewsMs(evidence)",
      },
    ],
    detectedBy: [INVARIANT_NOTICED],
    seeds: 500,
  },
  {
    name: "busy node: it takes a failed probe from before a job for a new one",
    tier: "liveness",
    edits: [
      {
        file: "src/monitor/disconnect-tracker.ts",
        find: "if (this.#mayBeStale(peer, evidence)) return false;",
        replace: "",
      },
    ],
    detectedBy: [INVARIANT_NOT_DOWN, INVARIANT_KEEPS_NAMES, INVARIANT_NO_RESTART],
    seeds: 500,
  },
  {
    name: "busy node: a due heartbeat waits for the tick",
    edits: [
      {
        file: MEMBERSHIP,
        find: "if (this.#effects.connected && nowMs >= this.#beatAtMs) this.#beat(nowMs);\n  }\n\n  #markLong",
        replace: "}\n\n  #markLong",
      },
    ],
    detectedBy: [INVARIANT_NOT_SUSPECTED],
    seeds: 500,
  },
  {
    name: "busy node: its jobs count against the store",
    tier: "liveness",
    edits: [
      {
        file: "src/features/objects/objects.ts",
        find: "withStalls(core.clock, core.stalledMs)",
        replace: "core.clock",
      },
    ],
    detectedBy: [INVARIANT_SAVES],
    seeds: 500,
  },
  {
    name: "busy node: a handler's next job begins before all sockets are read",
    tier: "liveness",
    edits: [
      {
        file: "src/runtime/scheduling/run-queue.ts",
        find: "this.#budget.usedMs > SLOW_TURN_MS",
        replace: "false",
      },
    ],
    detectedBy: [INVARIANT_KEEPS_LEASES, INVARIANT_NO_RESTART],
    seeds: 500,
  },
  {
    name: "busy node: third nodes are not told of its reservation",
    tier: "liveness",
    edits: [
      {
        file: "src/machine/node-machine.ts",
        find: 'case "leaseReserved":\n',
        replace: 'case "leaseReserved":\n if (message.kind === "leaseReserved") return;\n',
      },
    ],
    detectedBy: [INVARIANT_SETTLES, INVARIANT_SUCCEEDS],
    seeds: 500,
  },
  {
    name: "busy node: a heartbeat waits for the regular flush",
    tier: "liveness",
    edits: [
      {
        file: "src/node/assemble-node.ts",
        find: "next job as well.\n    outbox.flush();",
        replace: "next job as well.",
      },
    ],
    detectedBy: [INVARIANT_NOT_SUSPECTED],
    seeds: 500,
  },
];
