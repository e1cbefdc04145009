import { INVARIANT_CLIENT_CALLS_KEEP_ORDER } from "../../../tools/sim/channels/invariants.ts";
import { INVARIANT_SETTLES } from "../../../tools/sim/liveness/invariants.ts";
import { INVARIANT_RETRY_KEEPS_PLACE } from "../../../tools/sim/reconnects/invariants.ts";
import type { Mutant } from "./mutant.ts";

/** A planted bug that the simulator does not detect yet. */
interface Survivor extends Mutant {
  /** The fault, workload or invariant that the simulator would need to detect this bug. */
  readonly needs: string;
}

export const SURVIVORS: readonly Survivor[] = [
  {
    name: "a refused claim keeps its earlier grants",
    needs:
      "one arbiter that grants before another refuses. This is rare, because each arbiter knows what the claimer has seen and rechecks old grants",
    edits: [
      {
        file: "src/global/arbiter/claimer.ts",
        find: 'this.#releaseGrants(open, nowMs);\n    this.#onEnded(open.subject, { kind: "refused"',
        replace: 'this.#onEnded(open.subject, { kind: "refused"',
      },
    ],
    detectedBy: ["arbiters drop finished grants", "no work is left unfinished"],
    seeds: 3_000,
  },
  {
    name: "a node promises the same registration to two clash coordinators",
    needs:
      "two coordinators at once: three partitions that merge one after another while a resolver is running",
    edits: [
      {
        file: "src/global/clash/clash-participant.ts",
        find: "held !== undefined && held.id === id && held.clash !== clash && held.coordinator !== from",
        replace: "false as boolean",
      },
    ],
    detectedBy: ["a clash is resolved once", "a contender is in one running resolver at a time"],
    seeds: 3_000,
  },
  {
    name: "settled() does not query a node that comes back during the wait",
    needs:
      "a wait for one node that lasts until another node, already declared down, is back; and an invariant that holds during partitions",
    tier: "shell",
    edits: [
      {
        file: "src/machine/settle-tracker.ts",
        find: "peerUp(node: NodeId): void {\n    this.#forget(node);",
        replace:
          "peerUp(node: NodeId): void {\n    this.#progressOf(node).confirmedRank = this.#newest.rank;",
      },
    ],
    detectedBy: ["after settled(), all nodes have the node's writes"],
    seeds: 800,
  },
  {
    name: "the delivery delay of a call is ignored",
    needs:
      "a call that waits in a mailbox while its cancellation is lost. Today the invariant allows any outcome after a lost cancellation",
    tier: "shell",
    edits: [{ file: "src/node/messaging/inbox.ts", find: "lateMs: lateMs ?? 0 };", replace: "lateMs: 0 };" }],
    detectedBy: ["an expired or cancelled call is not started"],
    seeds: 800,
  },
  {
    name: "a message that arrives before its sender's node is up is dropped",
    needs:
      "a message that arrives before its node's hello, which happens in one of 600 plans. Unit tests cover it with nodes that reconnect",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/inbox.ts",
        find: "for (const segment of this.#early.take(node)) this.#handleUserSegment(node, segment);",
        replace: "this.#early.take(node);",
      },
    ],
    detectedBy: ["no message is lost without faults", "no broadcast is lost without faults"],
    seeds: 800,
  },
  {
    name: "after a reconnect, new frames are sent without waiting for peers to reconnect",
    needs:
      "peers that reconnect later than this node, with no other fault, so that messages sent to them earlier are lost",
    tier: "shell",
    edits: [
      {
        file: "src/wire/outbox.ts",
        find: "} else if (this.#holding || this.#waiting.length > 0) {",
        replace: "} else if (this.#waiting.length > 0) {",
      },
    ],
    detectedBy: ["no message is lost without faults"],
    seeds: 800,
  },
  {
    name: "a dropped reply is found only when its node rejoins",
    needs: "an outbox so full that it drops a reply and its notice, while both nodes stay up",
    tier: "liveness",
    edits: [{ file: "src/runtime/calls/lost-calls.ts", find: "this.ask(readers, calls);", replace: "" }],
    detectedBy: [INVARIANT_SETTLES],
    seeds: 40,
  },
  {
    name: "a resent frame gets a new sequence number",
    needs:
      "a second resend of frames that have arrived from the first. A receiver asks only for what it lacks",
    tier: "shell",
    edits: [
      {
        file: "src/wire/outbox.ts",
        find: "if (frame.sequence === 0) {",
        replace: "if (frame.sequence >= 0) {",
      },
    ],
    detectedBy: ["messages from one sender arrive in order, once"],
    seeds: 150,
  },
  {
    name: "a host runs a call that follows a lost one",
    needs:
      "a call that is dropped with its node's down event, just before one that arrives. The link resends all others",
    tier: "reconnects",
    edits: [
      {
        file: "src/features/objects/host/retry-order.ts",
        find: 'if (typeof follows !== "number") return true;',
        replace: 'if (typeof follows !== "number" || follows > 0) return true;',
      },
    ],
    detectedBy: [INVARIANT_RETRY_KEEPS_PLACE],
    seeds: 500,
  },
  {
    name: "channels: a lost call is repeated after a later one",
    needs: "the same loss, between two calls of one client",
    tier: "channels",
    setupEdits: [
      {
        file: "src/features/objects/host/retry-order.ts",
        find: 'if (typeof follows !== "number") return true;',
        replace: "return true;",
      },
    ],
    edits: [{ file: "src/addons/channels/live/live-objects.ts", find: "lastCall = result;", replace: "" }],
    detectedBy: [INVARIANT_CLIENT_CALLS_KEEP_ORDER],
    seeds: 1_500,
  },
  {
    name: "a deferred down notification replaces one that has just arrived",
    needs:
      "two monitored processes on one node that exit in turn: the first exit notification arrives before its log entry, which then arrives in one frame with the second exit",
    edits: [
      {
        file: "src/machine/pending-downs.ts",
        find: "this.#downs = [...early, ...this.#downs];",
        replace: "this.#downs = early;",
      },
    ],
    detectedBy: ["every monitor fires"],
    seeds: 3_000,
  },
  {
    name: "a node leaves after handing over only one of its scopes",
    needs: "registrations in the second scope while one of that scope's arbiters leaves",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-set.ts",
        find: "if (![...this.#scopes.values()].every(",
        replace: "if (![...this.#scopes.values()].some(",
      },
    ],
    detectedBy: ["no clash without partition or crash"],
    seeds: 800,
  },
  {
    name: "the deadlines of a slow store do not grow",
    needs:
      "a slow store that cancels a request when its signal aborts. Otherwise the late reply completes the load",
    tier: "objects",
    edits: [
      {
        file: "src/features/objects/stores/client/send-to-store.ts",
        find: "return exponentialBackoff(READ_MS, timeouts);",
        replace: "return READ_MS.first;",
      },
    ],
    detectedBy: ["a slow store is tolerated"],
    seeds: 760,
  },
  {
    name: "busy node: each job postpones its verdicts",
    needs:
      "a tighter limit for noticing a killed peer: the delay stays within the eight jobs that are allowed",
    tier: "liveness",
    edits: [
      {
        file: "src/monitor/detector.ts",
        find: "if (jobMs === 0) this.#pausedUntilMs",
        replace: "this.#pausedUntilMs",
      },
    ],
    detectedBy: ["a killed or frozen peer is noticed in time"],
    seeds: 500,
  },
];
