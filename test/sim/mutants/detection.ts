import type { Mutant } from "./mutant.ts";

const SCOPE_AGREEMENT_RULES = [
  "all nodes agree on each node's open scopes",
  "all nodes agree on extra scopes",
];

/** Bugs in monitors and failure detection. */
export const DETECTION: readonly Mutant[] = [
  {
    name: "a monitor fires twice",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "this.#fire(monitor, pid === undefined ? { node, reason } : { pid, node, reason });",
        replace:
          "for (let time = 0; time < 2; time += 1) this.#fire(monitor, pid === undefined ? { node, reason } : { pid, node, reason });",
      },
    ],
    detectedBy: ["one down for each monitor"],
    seeds: 30,
  },
  {
    name: "process monitors do not fire when the process's node goes down",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "for (const monitor of watched.processMonitors()) this.#fireTarget(monitor, reason);",
        replace: "",
      },
    ],
    detectedBy: ["every monitor fires"],
    seeds: 170,
  },
  {
    name: "remote watchers are not notified when a process exits",
    edits: [{ file: "src/monitor/watches/machine.ts", find: "this.#incoming.exited(serial);", replace: "" }],
    detectedBy: ["every monitor fires", "no repair runs without message loss"],
    seeds: 100,
  },
  {
    name: "a node going down also fires the monitors of its next incarnation",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "this.#peerDown(input.node, input.cause);",
        replace:
          'for (const node of [...this.#up]) {\n          const name = input.node.slice(0, input.node.indexOf("@") + 1);\n          if (node.startsWith(name)) this.#peerDown(node, input.cause);\n        }',
      },
    ],
    detectedBy: ["monitors report nodeDown only for nodes that are down", "no down event without a cause"],
    seeds: 960,
  },
  {
    name: "monitors fire when a node is only suspected",
    edits: [
      {
        file: "src/machine/node-machine.ts",
        find: "this.#scopes.suspicionChanged(this.#now);",
        replace:
          'this.#scopes.suspicionChanged(this.#now);\n    if (kind === "suspect") this.#stepMonitors({ kind: "peerDown", node, cause: "silent" });',
      },
    ],
    detectedBy: ["monitors report nodeDown only for nodes that are down", "no down event without a cause"],
    seeds: 190,
  },
  {
    name: "a monitor fires although its process is alive",
    edits: [
      {
        file: "src/monitor/watches/incoming.ts",
        find: "if (!this.#local.alive.has(serial)) dead.push(serial);",
        replace:
          "if (!this.#local.alive.has(serial) || this.#watchersOf.get(serial).size > 0) dead.push(serial);",
      },
    ],
    detectedBy: ["no down event without a cause"],
    seeds: 70,
  },
  {
    name: "a suspected node stays suspected after it responds",
    edits: [
      {
        file: "src/monitor/detector.ts",
        find: "peer.suspect = false;\n    this.#counts.refutations",
        replace: "this.#counts.refutations",
      },
    ],
    detectedBy: ["all nodes find each other"],
    seeds: 150,
  },
  {
    name: "a silent node is declared down as soon as it is suspected",
    edits: [
      {
        file: "src/monitor/detector.ts",
        find: "if (isSuspect && peer.maybeReplaced) {",
        replace: "if (isSuspect) {",
      },
    ],
    detectedBy: ["a node is declared down only after its timeout", "no healthy node is declared down"],
    seeds: 70,
  },
  {
    name: "a disconnected node is declared down without a grace period",
    edits: [
      {
        file: "src/monitor/disconnect-tracker.ts",
        find: "return Math.max(sinceMs + disconnectGraceMs, settledMs);",
        replace: "return 0 * Math.max(sinceMs + disconnectGraceMs, settledMs);",
      },
    ],
    detectedBy: ["a node is declared down only after its timeout", "no healthy node is declared down"],
    seeds: 40,
  },
  {
    name: "a process exit is reported without its reason",
    edits: [
      {
        file: "src/monitor/watches/incoming.ts",
        find: "reason: this.#local.reasonOf(serial)",
        replace: 'reason: { kind: "noSuchProcess" as const }',
      },
    ],
    detectedBy: ["exit reasons are accurate"],
    seeds: 70,
  },
  {
    name: "the watches of a node that is down are kept",
    edits: [
      { file: "src/monitor/watches/machine.ts", find: "    this.#incoming.drop(node);\n", replace: "" },
    ],
    detectedBy: ["no monitor or watch leaks"],
    seeds: 1380,
  },
  {
    name: "a monitor of a local process that has already exited never fires",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "      if (!this.#local.alive.has(serial)) {\n        this.#fire(monitor, { pid, node, reason: this.#local.reasonOf(serial) });\n        return;\n      }",
        replace: "      void this.#local;",
      },
    ],
    detectedBy: ["every monitor fires", "no monitor or watch leaks"],
    seeds: 590,
  },
  {
    name: "a remote watcher of a process that has already exited is not notified",
    edits: [
      {
        file: "src/monitor/watches/incoming.ts",
        find: "this.#watchersOf.add(serial, watcher);\n    }\n    this.#notifyExits(watcher, record, dead);",
        replace: "this.#watchersOf.add(serial, watcher);\n    }",
      },
    ],
    detectedBy: ["no repair runs without message loss", "every monitor fires"],
    seeds: 3_940,
  },
  {
    name: "watches missing from a watcher's full watch list are kept",
    edits: [
      {
        file: "src/monitor/watches/incoming.ts",
        find: "if (!all.has(serial)) this.removeWatch(watcher, serial);",
        replace: "if (all.size < 0) this.removeWatch(watcher, serial);",
      },
    ],
    detectedBy: ["watch lists stop needing repairs"],
    seeds: 16_570,
  },
  {
    name: "a cancelled node monitor stays active",
    edits: [
      {
        file: "src/monitor/watches/machine.ts",
        find: "    this.#targets.delete(monitor);\n    const watched",
        replace: "    if (target.pid !== undefined) this.#targets.delete(monitor);\n    const watched",
      },
      { file: "src/monitor/watches/machine.ts", find: "watched.nodeMonitors.delete(monitor);", replace: "" },
    ],
    detectedBy: ["no monitor or watch leaks", "one down for each monitor"],
    seeds: 50,
  },
  {
    name: "a long-absent node does not yield its name to its replacement",
    edits: [
      {
        file: "src/monitor/admission.ts",
        find: "this.#port.mayBeReplaced(nowMs) && hello.replaces",
        replace: "this.#port.mayBeReplaced(nowMs) && proven && !hello.replaces",
      },
    ],
    detectedBy: ["a long-absent node yields to its replacement"],
    seeds: 810,
  },
  {
    name: "a long-absent node yields its name to a replacement that has already stopped",
    edits: [
      {
        file: "src/monitor/admission.ts",
        find: "isEarlier && mayYield && proven",
        replace: "isEarlier && mayYield",
      },
    ],
    detectedBy: ["no node yields to a dead replacement"],
    seeds: 4_200,
  },
  {
    name: "a briefly disconnected node yields its name to its replacement",
    edits: [
      {
        file: "src/monitor/admission.ts",
        find: "this.#port.mayBeReplaced(nowMs) && hello.replaces",
        replace: "(this.#port.mayBeReplaced(nowMs) || proven) && hello.replaces",
      },
    ],
    detectedBy: ["a briefly absent node keeps its node name"],
    seeds: 2_100,
  },
  {
    name: "a node displaced by a replacement is not greeted when the replacement stops",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "    this.#admission.peerDown(peer, this.#clock.nowMs);\n",
        replace: "",
      },
    ],
    detectedBy: ["a returning node is rediscovered quickly"],
    seeds: 2_300,
  },
  {
    name: "a node that missed a scope announcement ignores the reply to its query",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "if (message.scopesRevision > peer.scopesRevision) this.#admission.requestHello(peer, nowMs);",
        replace:
          "if (message.scopesRevision > peer.scopesRevision) {\n          peer.scopesRevision = message.scopesRevision;\n          this.#admission.requestHello(peer, nowMs);\n        }",
      },
    ],
    detectedBy: SCOPE_AGREEMENT_RULES,
    seeds: 920,
  },
  {
    name: "peers learn of a node's first extra scope but not of its second",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "if (revision <= peer.scopesRevision) return;",
        replace: "if (peer.scopesRevision > 0) return;",
      },
    ],
    detectedBy: SCOPE_AGREEMENT_RULES,
    seeds: 500,
  },
  {
    name: "the scopes in a hello from a known peer are ignored",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "this.#setScopes(peer, hello.scopesRevision, hello);",
        replace: "",
      },
    ],
    detectedBy: SCOPE_AGREEMENT_RULES,
    seeds: 500,
  },
];
