import type { Mutant } from "./mutant.ts";

const UNRESOLVED_CLASH_RULES = [
  "a clash is resolved once",
  "all nodes agree on the names",
  "no work is left unfinished",
  "every request is answered",
  "no livelock",
  "a contender is in one running resolver at a time",
  "a clash loser is notified",
];

const CONTENDER_ORDER_RULES = [
  "while a clash is open all show the same holder",
  "a clash is shown oldest first",
];
const RESOLVER_RULE = "built-in resolvers pick the documented winner";

/** Bugs in resolving name clashes, where two processes have registered the same name. */
export const CLASHES: readonly Mutant[] = [
  {
    name: "the winner of a name clash is not recorded in the log",
    edits: [
      {
        file: "src/global/clash/clash-participant.ts",
        find: "this.#entries.commitWinner(\n        entry,",
        replace: "((..._: readonly unknown[]) => {})(\n        entry,",
      },
    ],
    detectedBy: UNRESOLVED_CLASH_RULES,
    seeds: 170,
  },
  {
    name: "the process that loses a name clash is not terminated",
    edits: [
      {
        file: "src/global/clash/loser.ts",
        find: 'if (how === "clashExit") context.emit({ kind: "exit", pid, reason: { kind: "nameClash", name, winner } });',
        replace: 'if (how === "clashExit") void 0;',
      },
    ],
    detectedBy: ["a clash loser is notified"],
    seeds: 210,
  },
  {
    name: "the process that loses a name clash is not notified",
    edits: [
      {
        file: "src/global/clash/loser.ts",
        find: 'else if (how === "clashNotify" || how === "clashFreed") {',
        replace: 'else if (how === "clashFreed") {',
      },
    ],
    detectedBy: ["a clash loser is notified"],
    seeds: 2040,
  },
  {
    name: "the newer holder of a name is terminated before the clash is resolved",
    edits: [
      {
        file: "src/global/own-entries.ts",
        find: "const by = this.#context.table.superseder(entry, name);",
        replace:
          'const [oldest] = this.#context.table.visible(name);\n      const by =\n        this.#context.table.superseder(entry, name) ??\n        (oldest === undefined || oldest.owner === entry.owner\n          ? undefined\n          : { entry: oldest, how: "clashExit" as const });',
      },
    ],
    detectedBy: ["only contenders shown to a resolver are terminated"],
    seeds: 130,
  },
  {
    name: "both sides of a name clash resolve it independently",
    edits: [
      {
        file: "src/global/clash/clash-participant.ts",
        find: "held !== undefined && held.id === id && held.clash !== clash && held.coordinator !== from",
        replace: "false as boolean",
      },
      {
        file: "src/global/clash/clash-coordinator.ts",
        find: "const ours = visible.length > 1 && oldest?.owner === this.#context.node.self;",
        replace:
          "const ours = visible.length > 1 && oldest !== undefined && visible.some((entry) => entry.owner === this.#context.node.self);",
      },
    ],
    detectedBy: UNRESOLVED_CLASH_RULES,
    seeds: 250,
  },
  {
    name: "the resolver runs twice for one name clash",
    edits: [
      {
        file: "src/global/clash/clash-coordinator.ts",
        find: 'this.#context.emit({\n      kind: "resolve",',
        replace: 'for (let run = 0; run < 2; run += 1) this.#context.emit({\n      kind: "resolve",',
      },
    ],
    detectedBy: ["a clash is resolved once"],
    seeds: 230,
  },
  {
    name: "a resolver that never returns blocks its name clash forever",
    edits: [
      {
        file: "src/global/clash/clash-coordinator.ts",
        find: 'this.#applyOutcome(decision, { kind: "failed" }, nowMs);',
        replace: "",
      },
    ],
    detectedBy: UNRESOLVED_CLASH_RULES,
    seeds: 1020,
  },
  {
    name: "a promise to a clash coordinator is kept after the coordinator goes down",
    edits: [
      {
        file: "src/global/clash/clash-participant.ts",
        find: "if (promised.coordinator === node) this.#promised.delete(name);",
        replace: "if (promised.coordinator === this.#context.node.self) this.#promised.delete(name);",
      },
    ],
    detectedBy: ["no work is left unfinished", "a clash is resolved once", "a clash loser is notified"],
    seeds: 1_770,
  },
  {
    name: "a resolver that returns after its timeout decides the clash again",
    edits: [
      {
        file: "src/global/clash/clash-coordinator.ts",
        find: "    const { name } = decision;\n    this.#resolving.delete(decision.clash);",
        replace: "    const { name } = decision;",
      },
    ],
    detectedBy: ["a late verdict is ignored"],
    seeds: 3_000,
  },
  {
    name: "a node that was unreachable during a name clash never reports it",
    edits: [
      {
        file: "src/global/name-machine.ts",
        find: "if (this.#verdicts.isEmpty) return entries;",
        replace: "if (!this.#verdicts.isEmpty) return entries;",
      },
    ],
    detectedBy: ["every watcher is notified of a clash"],
    plan: "name-clash-resolved-while-a-node-is-unreachable.json",
    seeds: 690,
  },
  {
    name: "a node reports a name clash again when it reconnects to the winner",
    edits: [
      {
        file: "src/global/clash/seen-clashes.ts",
        find: "if (this.#seen.has(key)) return false;",
        replace: "",
      },
    ],
    detectedBy: ["a clash is reported once"],
    seeds: 4_140,
  },
  {
    name: "nodes order registrations with equal timestamps differently",
    edits: [
      {
        file: "src/global/table/name-entry.ts",
        find: "compareText(left.stamp, right.stamp) || compareText(left.owner, right.owner) || left.id - right.id",
        replace: "compareText(left.stamp, right.stamp) || left.id - right.id",
      },
    ],
    detectedBy: [...UNRESOLVED_CLASH_RULES, ...CONTENDER_ORDER_RULES],
    seeds: 1_840,
  },
  {
    name: "registrations with equal timestamps are sorted in reverse node order",
    edits: [
      {
        file: "src/global/table/name-entry.ts",
        find: "compareText(left.owner, right.owner)",
        replace: "compareText(right.owner, left.owner)",
      },
    ],
    detectedBy: CONTENDER_ORDER_RULES,
    seeds: 610,
  },
  {
    name: "keepNewest keeps the second of three contenders",
    edits: [
      {
        file: "src/resolve/resolvers.ts",
        find: "const newest = clash.contenders.reduce((_older, newer) => newer);",
        replace: "const newest = clash.contenders[1] as Contender;",
      },
    ],
    detectedBy: [RESOLVER_RULE],
    seeds: 150,
  },
  {
    name: "keepBy keeps the last contender when scores are equal",
    edits: [
      {
        file: "src/resolve/resolvers.ts",
        find: "next.weight > best.weight",
        replace: "next.weight >= best.weight",
      },
    ],
    detectedBy: [RESOLVER_RULE],
    seeds: 150,
  },
  {
    name: "randomExit picks a different winner when the number of contenders changes",
    edits: [
      {
        file: "src/resolve/resolvers.ts",
        find: "const key = hashText(clash.name, hashText(clash.scope));",
        replace: "const key = hashText(clash.name, hashText(clash.scope)) + clash.contenders.length;",
      },
    ],
    detectedBy: [RESOLVER_RULE],
    seeds: 300,
  },
  {
    name: "the hybrid logical clock ignores received timestamps",
    edits: [
      {
        file: "src/kernel/time/hybrid-logical-clock.ts",
        find: "if (isLater || (isStranded && wallMs <= limitMs)) {",
        replace: "if (isLater && counter < 0) {",
      },
    ],
    detectedBy: ["timestamps respect causality"],
    seeds: 30,
  },
  {
    name: "registrations with equal timestamps are sorted by arrival order",
    edits: [
      {
        file: "src/global/table/name-table.ts",
        find: ".sort(byAge);",
        replace: ".sort((left, right) => (left.stamp === right.stamp ? 0 : byAge(left, right)));",
      },
      {
        file: "src/global/table/name-table.ts",
        find: "byAge(entry, oldest) < 0",
        replace: "entry.stamp < oldest.stamp",
      },
    ],
    detectedBy: ["while a clash is open all show the same holder"],
    seeds: 2000,
  },
  {
    name: "a cached name lookup hides an older conflicting registration",
    edits: [
      {
        file: "src/global/table/name-table.ts",
        find: "this.#lookups?.invalidate(name);",
        replace:
          "if (before === undefined || !this.visible(name).includes(before)) this.#lookups?.invalidate(name);",
      },
    ],
    detectedBy: ["while a clash is open all show the same holder"],
    seeds: 300,
  },
];
