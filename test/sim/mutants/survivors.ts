import type { Mutant } from "./mutant.ts";

/** A bug that the simulator has not found yet. */
interface Survivor extends Mutant {
  /** The fault, the workload or the rule that is missing. */
  readonly needs: string;
}

export const SURVIVORS: readonly Survivor[] = [
  {
    name: "a claim that is refused keeps earlier grants",
    needs:
      "an arbiter that grants before another refuses. Each knows what the claimer has seen, and arbiters doubt old grants, so that is rare",
    edits: [
      {
        file: "src/global/claimer.ts",
        find: 'this.#releaseGrants(open, nowMs);\n    this.#onEnded(open.subject, { kind: "refused"',
        replace: 'this.#onEnded(open.subject, { kind: "refused"',
      },
    ],
    by: ["arbiters drop finished grants", "no work is left unfinished"],
    seeds: 3_000,
  },
  {
    name: "every promise is given",
    needs: "two coordinators at once: three sides that meet one after another, while a resolver thinks",
    edits: [
      {
        file: "src/global/clash-participant.ts",
        find: "held !== undefined && held.id === id && held.clash !== clash && held.coordinator !== from",
        replace: "false as boolean",
      },
    ],
    by: ["a clash is resolved once", "a contender is in one running resolver at a time"],
    seeds: 3_000,
  },
  {
    name: "settled() does not ask who comes back meanwhile",
    needs:
      "a wait for one node that lasts until another, which had been given up, is back; and a rule that holds in spite of partitions",
    tier: "shell",
    edits: [
      {
        file: "src/machine/settle-tracker.ts",
        find: "settling.waiting.set(node, { sentAtMs: nowMs, retries: 0 });\n      this.#ask(request, settling, node);",
        replace: "",
      },
    ],
    by: ["who has settled is known everywhere"],
    seeds: 800,
  },
  {
    name: "how late a call came is ignored",
    needs:
      "a call that waits in a mailbox while the news is lost that its caller has given up: lost news excuses all now",
    tier: "shell",
    edits: [{ file: "src/node/inbox.ts", find: "lateMs: lateMs ?? 0 };", replace: "lateMs: 0 };" }],
    by: ["a call that is over is not begun"],
    seeds: 800,
  },
  {
    name: "what comes before its sender is up is dropped",
    needs:
      "a message that comes before the greeting of its sender's node: one in 600 plans has that. Unit tests find it, by nodes that come back to the bus",
    tier: "shell",
    edits: [
      {
        file: "src/node/inbox.ts",
        find: "for (const segment of this.#options.early.take(node)) this.#handleUserSegment(node, segment);",
        replace: "this.#options.early.take(node);",
      },
    ],
    by: ["no message is lost when nothing goes wrong", "no broadcast is lost when nothing goes wrong"],
    seeds: 800,
  },
  {
    name: "after a reconnect what is new does not wait for the others",
    needs:
      "others that come back to the bus later than this node, and only then: what is said to them before is lost",
    tier: "shell",
    edits: [
      {
        file: "src/wire/outbox.ts",
        find: "} else if (this.#holding || this.#waiting.length > 0) {",
        replace: "} else if (this.#waiting.length > 0) {",
      },
    ],
    by: ["no message is lost when nothing goes wrong"],
    seeds: 800,
  },
  {
    name: "a down that waited takes the place of one that has just come",
    needs:
      "two processes of one node that end one after another, and are watched: of the first the message is read and not the log, then both in one frame with the end of the second",
    edits: [
      {
        file: "src/machine/node-machine.ts",
        find: "this.#downs = [...early, ...this.#downs];",
        replace: "this.#downs = early;",
      },
    ],
    by: ["every monitor fires"],
    seeds: 3_000,
  },
  {
    name: "a node leaves when it has handed over one of its scopes",
    needs: "names that are asked for in the second scope while a node that gives them out there leaves",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-set.ts",
        find: "if (![...this.#scopes.values()].every(",
        replace: "if (![...this.#scopes.values()].some(",
      },
    ],
    by: ["no clash without partition or crash"],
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
    by: ["a slow store gets the time it needs"],
    seeds: 760,
  },
];
