import type { Mutant } from "./mutant.ts";

/** Of what the interface promises where there are several at once, or an option says otherwise than the default. */
export const INTERFACE: readonly Mutant[] = [
  {
    name: "a process that may take two messages at once takes one",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "if (!this.queued && this.#handling < this.settings.concurrency)",
        replace: "if (!this.queued && this.#handling === 0)",
      },
    ],
    by: ["where there is room for a message it does not wait"],
    seeds: 150,
  },
  {
    name: "a drain waits for the first that is done",
    tier: "shell",
    edits: [
      {
        file: "src/node/shell.ts",
        find: "    void notified.then(() => {\n      pendingNotices -= 1;\n    });",
        replace: "    void notified.then(() => {\n      pendingNotices = 0;\n    });",
      },
    ],
    by: ["who drains waits for its processes"],
    seeds: 120,
  },
  {
    name: "who watches one name is not told of clashes",
    tier: "shell",
    edits: [
      { file: "src/node/effects.ts", find: '    case "clash":\n      return event.name;\n', replace: "" },
    ],
    by: ["who watches one thing is told all that is told of it"],
    seeds: 60,
  },
  {
    name: "a monitor takes a name of another scope for one of the default one",
    tier: "shell",
    edits: [
      {
        file: "src/api/running-node.ts",
        find: 'const holder = holderOf(machine, target, "target");',
        replace: 'const holder = holderOf(machine, { name: target.name }, "target");',
      },
    ],
    by: ["a process that is down has no names or groups", "a down event names the monitored target"],
    seeds: 90,
  },
  {
    name: "flushed() takes a bus that is back for one that has it all",
    tier: "shell",
    edits: [
      {
        file: "src/api/running-node.ts",
        find: "else this.#cancelRetry = this.#shell.onceResumed(this.#attempt);",
        replace: "else this.#cancelRetry = this.#shell.onceResumed(() => this.resolve());",
      },
    ],
    by: ["what was flushed outlives its node"],
    seeds: 230,
  },
  {
    name: "a scope is given the resolver of its node",
    tier: "shell",
    edits: [
      {
        file: "src/api/running-node.ts",
        find: "return this.#parts.scopes.open(scope, resolve, wait);",
        replace: "return this.#parts.scopes.open(scope, undefined, wait);",
      },
    ],
    by: ["a scope has its own resolver"],
    seeds: 550,
  },
  {
    name: "flushed() waits as long as calls do, whatever it is told",
    tier: "shell",
    edits: [
      {
        file: "src/api/running-node.ts",
        find: 'method: "flushed", options,',
        replace: 'method: "flushed", options: undefined as typeof options,',
      },
    ],
    by: ["a caller waits no longer than it said"],
    seeds: 270,
  },
];
