import type { Mutant } from "./mutant.ts";

const OPEN_CLASH = [
  "a clash is resolved once",
  "all nodes agree on the names",
  "no work is left unfinished",
  "every request is answered",
  "no livelock",
  "a contender is in one running resolver at a time",
  "a clash loser is notified",
];

const AGE = ["while a clash is open all show the same holder", "a clash is shown oldest first"];
const RESOLVERS = "built-in resolvers pick the documented winner";

/** Of what becomes of two registrations that meet. */
export const CLASHES: readonly Mutant[] = [
  {
    name: "the winner is not pinned",
    edits: [
      {
        file: "src/global/clash-participant.ts",
        find: "this.#owner.pin(\n        entry,",
        replace: "((..._: readonly unknown[]) => {})(\n        entry,",
      },
    ],
    by: OPEN_CLASH,
    seeds: 170,
  },
  {
    name: "the loser's process is not ended",
    edits: [
      {
        file: "src/global/owner.ts",
        find: 'if (how === "clashExit") this.#context.emit({ kind: "exit", pid, reason: clash });',
        replace: 'if (how === "clashExit") void 0;',
      },
    ],
    by: ["a clash loser is notified"],
    seeds: 210,
  },
  {
    name: "the loser's process is not told",
    edits: [
      {
        file: "src/global/owner.ts",
        find: 'else if (how === "clashNotify" || how === "clashFreed") {',
        replace: 'else if (how === "clashFreed") {',
      },
    ],
    by: ["a clash loser is notified"],
    seeds: 2040,
  },
  {
    name: "the younger is ended before anybody has decided",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "const by = this.#context.table.superseder(entry, name);",
        replace:
          'const [oldest] = this.#context.table.visible(name);\n      const by =\n        this.#context.table.superseder(entry, name) ??\n        (oldest === undefined || oldest.owner === entry.owner\n          ? undefined\n          : { entry: oldest, how: "clashExit" as const });',
      },
    ],
    by: ["only contenders shown to a resolver are terminated"],
    seeds: 130,
  },
  {
    name: "both sides decide",
    edits: [
      {
        file: "src/global/clash-participant.ts",
        find: "held !== undefined && held.id === id && held.clash !== clash && held.coordinator !== from",
        replace: "false as boolean",
      },
      {
        file: "src/global/clash-coordinator.ts",
        find: "const ours = visible.length > 1 && oldest?.owner === this.#context.node.self;",
        replace:
          "const ours = visible.length > 1 && oldest !== undefined && visible.some((entry) => entry.owner === this.#context.node.self);",
      },
    ],
    by: OPEN_CLASH,
    seeds: 250,
  },
  {
    name: "the resolver runs twice",
    edits: [
      {
        file: "src/global/clash-coordinator.ts",
        find: 'this.#context.emit({\n      kind: "resolve",',
        replace: 'for (let run = 0; run < 2; run += 1) this.#context.emit({\n      kind: "resolve",',
      },
    ],
    by: ["a clash is resolved once"],
    seeds: 230,
  },
  {
    name: "a resolver that never answers is waited for",
    edits: [
      {
        file: "src/global/clash-coordinator.ts",
        find: 'this.#applyOutcome(decision, { kind: "failed" }, nowMs);',
        replace: "",
      },
    ],
    by: OPEN_CLASH,
    seeds: 1020,
  },
  {
    name: "a promise outlives its coordinator",
    edits: [
      {
        file: "src/global/clash-participant.ts",
        find: "if (promised.coordinator === node) this.#promised.delete(name);",
        replace: "if (promised.coordinator === this.#context.node.self) this.#promised.delete(name);",
      },
    ],
    by: ["no work is left unfinished", "a clash is resolved once", "a clash loser is notified"],
    seeds: 1_770,
  },
  {
    name: "a resolver that answers too late decides once more",
    edits: [
      {
        file: "src/global/clash-coordinator.ts",
        find: "    const { name } = decision;\n    this.#resolving.delete(decision.clash);",
        replace: "    const { name } = decision;",
      },
    ],
    by: ["a late verdict is ignored"],
    seeds: 3_000,
  },
  {
    name: "who was out of reach is not told of a clash",
    edits: [
      {
        file: "src/global/name-machine.ts",
        find: "if (this.#verdicts.isEmpty) return entries;",
        replace: "if (!this.#verdicts.isEmpty) return entries;",
      },
    ],
    by: ["every watcher is notified of a clash"],
    plan: "a-clash-decided-out-of-reach.json",
    seeds: 690,
  },
  {
    name: "who meets a winner again is told of its clash again",
    edits: [
      {
        file: "src/global/seen-clashes.ts",
        find: "if (this.#seen.has(key)) return false;",
        replace: "",
      },
    ],
    by: ["a clash is reported once"],
    seeds: 4_140,
  },
  {
    name: "of equally old contenders each node has its own order",
    edits: [
      {
        file: "src/global/name-entry.ts",
        find: "compareText(left.stamp, right.stamp) || compareText(left.owner, right.owner) || left.id - right.id",
        replace: "compareText(left.stamp, right.stamp) || left.id - right.id",
      },
    ],
    by: [...OPEN_CLASH, ...AGE],
    seeds: 1_840,
  },
  {
    name: "equally old contenders are shown the other way round",
    edits: [
      {
        file: "src/global/name-entry.ts",
        find: "compareText(left.owner, right.owner)",
        replace: "compareText(right.owner, left.owner)",
      },
    ],
    by: AGE,
    seeds: 610,
  },
  {
    name: "keepNewest keeps the second of three",
    edits: [
      {
        file: "src/resolve/resolvers.ts",
        find: "const newest = clash.contenders.reduce((_older, newer) => newer);",
        replace: "const newest = clash.contenders[1] as Contender;",
      },
    ],
    by: [RESOLVERS],
    seeds: 150,
  },
  {
    name: "of equal scores keepBy keeps the last",
    edits: [
      {
        file: "src/resolve/resolvers.ts",
        find: "next.weight > best.weight",
        replace: "next.weight >= best.weight",
      },
    ],
    by: [RESOLVERS],
    seeds: 150,
  },
  {
    name: "randomExit draws anew when a loser has gone",
    edits: [
      {
        file: "src/resolve/resolvers.ts",
        find: "const key = hashText(clash.name, hashText(clash.scope));",
        replace: "const key = hashText(clash.name, hashText(clash.scope)) + clash.contenders.length;",
      },
    ],
    by: [RESOLVERS],
    seeds: 300,
  },
  {
    name: "stamps ignore what was heard",
    edits: [
      {
        file: "src/kernel/hlc.ts",
        find: "if (wallMs > this.#wallMs || (wallMs === this.#wallMs && counter > this.#counter)) {",
        replace: "if (counter < 0) {",
      },
    ],
    by: ["timestamps respect causality"],
    seeds: 30,
  },
  {
    name: "of equally old contenders the one shows that was met first",
    edits: [
      {
        file: "src/global/name-table.ts",
        find: "return visibleEntries.sort(byAge);",
        replace:
          "return visibleEntries.sort((left, right) => (left.stamp === right.stamp ? 0 : byAge(left, right)));",
      },
    ],
    by: ["while a clash is open all show the same holder"],
    seeds: 2000,
  },
  {
    name: "a name that was looked up hides an older contender",
    edits: [
      {
        file: "src/global/name-table.ts",
        find: "this.#lookups?.invalidate(name);",
        replace:
          "if (before === undefined || !this.visible(name).includes(before)) this.#lookups?.invalidate(name);",
      },
    ],
    by: ["while a clash is open all show the same holder"],
    seeds: 300,
  },
];
