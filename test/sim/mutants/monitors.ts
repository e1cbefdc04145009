import type { Mutant } from "./mutant.ts";

/** Bugs in multiple monitors of one process, and in exit notifications. */
export const MONITORS: readonly Mutant[] = [
  {
    name: "cancelling one of two monitors of a process cancels both",
    edits: [
      {
        file: "src/monitor/watches/outgoing.ts",
        find: "if (!this.#monitors.delete(serial, monitor) || this.#monitors.get(serial).size > 0) return false;",
        replace: "if (this.#monitors.take(serial).size === 0) return false;",
      },
    ],
    detectedBy: ["every monitor fires", "no monitor or watch leaks"],
    seeds: 460,
  },
  {
    name: "the second monitor of a process is not recorded",
    edits: [
      {
        file: "src/monitor/watches/outgoing.ts",
        find: "this.#monitors.add(serial, monitor);",
        replace: "if (isFirst) this.#monitors.add(serial, monitor);",
      },
    ],
    detectedBy: ["every monitor fires", "no monitor or watch leaks"],
    seeds: 370,
  },
  {
    name: "a monitor fires while the dead process is still in a group",
    edits: [
      {
        file: "src/machine/scope-set.ts",
        find: "names.table.namesOf(pid).length > 0 || groups.groupsOf(pid).length > 0",
        replace: "names.table.namesOf(pid).length > 0",
      },
    ],
    detectedBy: ["a process that is down has no names or groups"],
    seeds: 8_000,
  },
  {
    name: "a watcher counts one exit notification too many",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "message.first + message.ends.length - 1",
        replace: "message.first + message.ends.length",
      },
    ],
    detectedBy: ["no repair runs without message loss", "watch lists stop needing repairs"],
    seeds: 150,
  },
];
