import type { Mutant } from "./mutant.ts";

const LOST = ["no message is lost when nothing goes wrong", "no broadcast is lost when nothing goes wrong"];
const OVER = ["a call that is over is not begun"];

/** Of what leaves a node, and of what arrives: in which order, once, and not too late. */
export const WIRE: readonly Mutant[] = [
  {
    name: "what a process says overtakes what its node wrote",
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
    by: ["who hears a message knows what its sender wrote before"],
    seeds: 270,
  },
  {
    name: "what is for one overtakes what is for all",
    tier: "shell",
    edits: [
      {
        file: "src/wire/outbox.ts",
        find: "if (this.#broadcastFrame !== undefined) this.#closeBroadcast();\n    const route",
        replace: "const route",
      },
    ],
    by: ["messages of a pair keep their order and come once"],
    seeds: 270,
  },
  {
    name: "what is sent again gets a new number",
    tier: "shell",
    edits: [
      {
        file: "src/wire/outbox.ts",
        find: "if (frame.sequence === 0) {",
        replace: "if (frame.sequence >= 0) {",
      },
    ],
    by: ["messages of a pair keep their order and come once"],
    seeds: 150,
  },
  {
    name: "what the bus has not confirmed is not sent again",
    tier: "shell",
    edits: [
      {
        file: "src/wire/flush-window.ts",
        find: "this.#generation += 1;\n    return frames;",
        replace: "this.#generation += 1;\n    return [];",
      },
    ],
    by: LOST,
    seeds: 600,
  },
  {
    name: "the bus is asked only once what it has taken",
    tier: "shell",
    edits: [
      {
        file: "src/wire/flush-window.ts",
        find: "this.#timer = undefined;\n    if (this.bytes > 0)",
        replace: "if (this.bytes > 0)",
      },
    ],
    by: ["nothing waits for a bus that has taken it"],
    seeds: 30,
  },
  {
    name: "a call is begun though it was taken back",
    tier: "shell",
    edits: [
      {
        file: "src/node/inbox.ts",
        find: "this.#pendingReplies.get(node)?.get(message.call)?.cancel(monotonicNow(this.#options.core.clock));",
        replace: "",
      },
    ],
    by: OVER,
    seeds: 570,
  },
  {
    name: "a late call does not wait for what takes it back",
    tier: "shell",
    edits: [
      {
        file: "src/node/inbox.ts",
        find: "delivery.isLate = lateMs === undefined || lateMs > LATE_MS;",
        replace: "",
      },
    ],
    by: OVER,
    seeds: 800,
  },
  {
    name: "a call to a node that was given up is not taken back",
    tier: "shell",
    edits: [{ file: "src/runtime/calls.ts", find: "      call.remote?.cancel();\n", replace: "" }],
    by: OVER,
    seeds: 800,
  },
  {
    name: "what the bus has taken is sent again",
    tier: "shell",
    edits: [
      {
        file: "src/wire/flush-window.ts",
        find: "firstOpen === -1 ? this.#frames.length : firstOpen",
        replace: "firstOpen",
      },
    ],
    by: ["what the bus has taken is not sent again"],
    seeds: 100,
  },
  {
    name: "who opens a scope waits for a node that is down",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-opener.ts",
        find: "for (const opening of this.#openings.values()) opening.waiting.delete(node);",
        replace: "void node;",
      },
    ],
    by: ["no work is left unfinished", "every promise is settled"],
    seeds: 400,
  },
  {
    name: "who opens a scope does not wait for the others",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-opener.ts",
        find: "if (opening.waiting.size > 0 || !this.#port.joined(scope)) continue;",
        replace: "if (!this.#port.joined(scope)) continue;",
      },
    ],
    by: ["no clash without partition or crash"],
    seeds: 270,
  },
  {
    name: "an update is made of what is gone by now",
    tier: "shell",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "entry.id !== command.id || entry.sequence !== command.sequence",
        replace: "entry.id !== command.id",
      },
    ],
    by: ["no update is lost", "an update is made before it is answered"],
    seeds: 150,
  },
  {
    name: "the pieces of a message that was broken off count for ever",
    tier: "shell",
    edits: [
      {
        file: "src/machine/piece-assembler.ts",
        find: "this.drop(from);\n    this.#incomplete.set(",
        replace: "this.#incomplete.set(",
      },
    ],
    by: ["no work is left unfinished"],
    seeds: 550,
  },
];
