import type { Mutant } from "./mutant.ts";

const CANCELLED_CALL_RULES = ["an expired or cancelled call is not started"];

/** Bugs in sending and receiving messages: ordering, duplicates, loss and late delivery. */
export const WIRE: readonly Mutant[] = [
  {
    name: "a process's message overtakes its node's earlier state changes",
    tier: "shell",
    edits: [
      {
        file: "src/wire/outbox.ts",
        find: "#flushState(): void {",
        replace: "#flushState(): void {}\n\n  #flushStateAtEndOfTurn(): void {",
      },
      {
        file: "src/wire/outbox.ts",
        find: "flush(): void {\n    this.#flushState();",
        replace: "flush(): void {\n    this.#flushStateAtEndOfTurn();",
      },
    ],
    detectedBy: ["a receiver sees the sender's earlier writes"],
    seeds: 270,
  },
  {
    name: "a direct message overtakes an earlier broadcast",
    tier: "shell",
    edits: [
      {
        file: "src/wire/outbox.ts",
        find: "if (this.#broadcastFrame !== undefined) this.#closeBroadcast();\n    const route",
        replace: "const route",
      },
    ],
    detectedBy: ["messages from one sender arrive in order, once"],
    seeds: 270,
  },
  {
    name: "the bus is asked only once to confirm sent frames",
    tier: "shell",
    edits: [
      {
        file: "src/wire/flush-window.ts",
        find: "this.#timer = undefined;\n    if (this.bytes > 0)",
        replace: "if (this.bytes > 0)",
      },
    ],
    detectedBy: ["the outbound queue empties"],
    seeds: 30,
  },
  {
    name: "a cancelled call still starts",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/inbox.ts",
        find: "?.cancel(monotonicNow(this.#options.core.clock), message.isSuperseded)",
        replace: "",
      },
    ],
    detectedBy: CANCELLED_CALL_RULES,
    seeds: 570,
  },
  {
    name: "a delayed call starts without waiting for a possible cancellation",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/inbox.ts",
        find: "delivery.isLate = lateMs === undefined || lateMs > LATE_MS;",
        replace: "",
      },
    ],
    detectedBy: CANCELLED_CALL_RULES,
    seeds: 800,
  },
  {
    name: "a call to a node that is declared down is not cancelled remotely",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/calls/pending-calls.ts",
        find: "call.remote?.cancel();\n      const error",
        replace: "const error",
      },
    ],
    detectedBy: CANCELLED_CALL_RULES,
    seeds: 800,
  },
  {
    name: "frames that the bus has confirmed are resent",
    tier: "topics",
    edits: [
      {
        file: "src/wire/flush-window.ts",
        find: "firstOpen === -1 ? this.#frames.length : firstOpen",
        replace: "firstOpen",
      },
    ],
    detectedBy: ["a frame that the bus accepted is not resent"],
    seeds: 100,
  },
  {
    name: "opening a scope waits for a node that is down",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-opener.ts",
        find: "for (const opening of this.#openings.values()) opening.waiting.delete(node);",
        replace: "void node;",
      },
    ],
    detectedBy: ["no work is left unfinished", "every promise is settled"],
    seeds: 400,
  },
  {
    name: "opening a scope does not wait for the other nodes",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-opener.ts",
        find: "if (opening.waiting.size > 0 || !this.#port.joined(scope)) continue;",
        replace: "if (!this.#port.joined(scope)) continue;",
      },
    ],
    detectedBy: ["no clash without partition or crash"],
    seeds: 270,
  },
  {
    name: "an update based on a stale revision succeeds",
    tier: "shell",
    edits: [
      {
        file: "src/global/commands/owner.ts",
        find: "entry.id !== command.id || entry.sequence !== command.sequence",
        replace: "entry.id !== command.id",
      },
    ],
    detectedBy: ["no update is lost", "an update is applied before it resolves"],
    seeds: 150,
  },
  {
    name: "the fragments of an abandoned message stay counted forever",
    tier: "shell",
    edits: [
      {
        file: "src/machine/piece-assembler.ts",
        find: "this.drop(from);\n    this.#incomplete.set(",
        replace: "this.#incomplete.set(",
      },
    ],
    detectedBy: ["no work is left unfinished"],
    seeds: 550,
  },
];
