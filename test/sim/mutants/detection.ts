import type { Mutant } from "./mutant.ts";

const SCOPES = ["all nodes agree on each node's open scopes", "all nodes agree on extra scopes"];

/** Of monitors, and of who is taken for dead. */
export const DETECTION: readonly Mutant[] = [
  {
    name: "a down is told twice",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "this.#fire(monitor, pid === undefined ? { node, reason } : { pid, node, reason });",
        replace:
          "for (let time = 0; time < 2; time += 1) this.#fire(monitor, pid === undefined ? { node, reason } : { pid, node, reason });",
      },
    ],
    by: ["one down for each monitor"],
    seeds: 30,
  },
  {
    name: "a node that is down fires no monitor of its processes",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "for (const monitor of watched.processMonitors()) this.#fireTarget(monitor, reason);",
        replace: "",
      },
    ],
    by: ["every monitor fires"],
    seeds: 170,
  },
  {
    name: "watchers are not told of an end",
    edits: [{ file: "src/monitor/watches/machine.ts", find: "this.#incoming.exited(serial);", replace: "" }],
    by: ["every monitor fires", "no repair runs without message loss"],
    seeds: 100,
  },
  {
    name: "a down for the next incarnation too",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "this.#peerDown(input.node, input.cause);",
        replace:
          'for (const node of [...this.#up]) {\n          const name = input.node.slice(0, input.node.indexOf("@") + 1);\n          if (node.startsWith(name)) this.#peerDown(node, input.cause);\n        }',
      },
    ],
    by: ["monitors report nodeDown only for nodes that are down", "no down event without a cause"],
    seeds: 960,
  },
  {
    name: "a suspicion fires monitors",
    edits: [
      {
        file: "src/machine/node-machine.ts",
        find: "this.#scopes.suspicionChanged(this.#now);",
        replace:
          'this.#scopes.suspicionChanged(this.#now);\n    if (kind === "suspect") this.#stepMonitors({ kind: "peerDown", node, cause: "silent" });',
      },
    ],
    by: ["monitors report nodeDown only for nodes that are down", "no down event without a cause"],
    seeds: 190,
  },
  {
    name: "a watch fires though its process lives",
    edits: [
      {
        file: "src/monitor/watches/incoming.ts",
        find: "if (!this.#local.alive.has(serial)) dead.push(serial);",
        replace:
          "if (!this.#local.alive.has(serial) || this.#watchersOf.get(serial).size > 0) dead.push(serial);",
      },
    ],
    by: ["no down event without a cause"],
    seeds: 70,
  },
  {
    name: "a suspect stays one",
    edits: [
      {
        file: "src/monitor/detector.ts",
        find: "peer.suspect = false;\n    this.#counts.refutations",
        replace: "this.#counts.refutations",
      },
    ],
    by: ["all nodes find each other"],
    seeds: 150,
  },
  {
    name: "a silent node is given up as soon as it is suspect",
    edits: [
      {
        file: "src/monitor/detector.ts",
        find: "if (isSuspect && peer.maybeReplaced) {",
        replace: "if (isSuspect) {",
      },
    ],
    by: ["a node is declared down only after its timeout", "no healthy node is declared down"],
    seeds: 70,
  },
  {
    name: "a connection that is gone has no grace",
    edits: [
      {
        file: "src/monitor/disconnect-tracker.ts",
        find: "return Math.max(sinceMs + disconnectGraceMs, settledMs);",
        replace: "return 0 * Math.max(sinceMs + disconnectGraceMs, settledMs);",
      },
    ],
    by: ["a node is declared down only after its timeout", "no healthy node is declared down"],
    seeds: 40,
  },
  {
    name: "the end of a process is told without its reason",
    edits: [
      {
        file: "src/monitor/watches/incoming.ts",
        find: "reason: this.#local.reasonOf(serial)",
        replace: 'reason: { kind: "noSuchProcess" as const }',
      },
    ],
    by: ["exit reasons are accurate"],
    seeds: 70,
  },
  {
    name: "the watches of a node that is down are kept",
    edits: [
      { file: "src/monitor/watches/machine.ts", find: "    this.#incoming.drop(node);\n", replace: "" },
    ],
    by: ["no monitor or watch leaks"],
    seeds: 1380,
  },
  {
    name: "a monitor of a process that has ended waits for ever",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "      if (!this.#local.alive.has(serial)) {\n        this.#fire(monitor, { pid, node, reason: this.#local.reasonOf(serial) });\n        return;\n      }",
        replace: "      void this.#local;",
      },
    ],
    by: ["every monitor fires", "no monitor or watch leaks"],
    seeds: 590,
  },
  {
    name: "who watches one that has ended is not told",
    edits: [
      {
        file: "src/monitor/watches/incoming.ts",
        find: "this.#watchersOf.add(serial, watcher);\n    }\n    this.#notifyExits(watcher, record, dead);",
        replace: "this.#watchersOf.add(serial, watcher);\n    }",
      },
    ],
    by: ["no repair runs without message loss", "every monitor fires"],
    seeds: 3_940,
  },
  {
    name: "what a watcher does not name any more is kept",
    edits: [
      {
        file: "src/monitor/watches/incoming.ts",
        find: "if (!all.has(serial)) this.removeWatch(watcher, serial);",
        replace: "if (all.size < 0) this.removeWatch(watcher, serial);",
      },
    ],
    by: ["watch lists stop needing repairs"],
    seeds: 16_570,
  },
  {
    name: "a node goes on being watched when that is cancelled",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "    this.#targets.delete(monitor);\n    const watched",
        replace: "    if (target.pid !== undefined) this.#targets.delete(monitor);\n    const watched",
      },
      { file: "src/monitor/watches/machine.ts", find: "watched.nodeMonitors.delete(monitor);", replace: "" },
    ],
    by: ["no monitor or watch leaks", "one down for each monitor"],
    seeds: 50,
  },
  {
    name: "who was away does not give way to its successor",
    edits: [
      {
        file: "src/monitor/duplicate-name.ts",
        find: "if (wasAway && hello.replaces)",
        replace: "if (wasAway && proven && !hello.replaces)",
      },
    ],
    by: ["a long-absent node yields to its replacement"],
    seeds: 810,
  },
  {
    name: "who was away gives way to a successor that is gone",
    edits: [
      {
        file: "src/monitor/duplicate-name.ts",
        find: 'return proven ? "yield" : "greet";',
        replace: 'return proven || hello.replaces ? "yield" : "greet";',
      },
    ],
    by: ["no node yields to a dead replacement"],
    seeds: 4_200,
  },
  {
    name: "who was gone for a moment gives way to its successor",
    edits: [
      {
        file: "src/monitor/duplicate-name.ts",
        find: "if (wasAway && hello.replaces)",
        replace: "if ((wasAway || proven) && hello.replaces)",
      },
    ],
    by: ["a briefly absent node keeps its node name"],
    seeds: 2_100,
  },
  {
    name: "whom a successor shut out is not greeted when that closes",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "    this.#admission.peerDown(peer, this.#clock.nowMs);\n",
        replace: "",
      },
    ],
    by: ["a returning node is rediscovered quickly"],
    seeds: 2_300,
  },
  {
    name: "who missed that a scope was opened does not take the answer",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "if (message.scopesRevision > peer.scopesRevision) this.#admission.requestHello(peer, nowMs);",
        replace:
          "if (message.scopesRevision > peer.scopesRevision) {\n          peer.scopesRevision = message.scopesRevision;\n          this.#admission.requestHello(peer, nowMs);\n        }",
      },
    ],
    by: SCOPES,
    seeds: 920,
  },
  {
    name: "a node is heard when it opens its first further scope, and not at the second",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "if (revision <= peer.scopesRevision) return;",
        replace: "if (peer.scopesRevision > 0) return;",
      },
    ],
    by: SCOPES,
    seeds: 500,
  },
  {
    name: "a hello says nothing of scopes to who is known",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "this.#setScopes(peer, hello.scopesRevision, hello.scopes);",
        replace: "",
      },
    ],
    by: SCOPES,
    seeds: 500,
  },
];
