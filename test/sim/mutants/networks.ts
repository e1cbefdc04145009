import type { Mutant } from "./mutant.ts";

/** Bugs that only the rules for slow networks find. */
export const NETWORKS: readonly Mutant[] = [
  {
    name: "a starting node does not wait for a distant subscriber",
    tier: "network",
    edits: [
      { file: "src/monitor/discovery.ts", find: "if (!this.#expectsReply && this", replace: "if (this" },
    ],
    detectedBy: ["a starting node finds a reachable peer"],
    plan: "shell/node-starts-with-high-latency-to-its-peer.json",
    seeds: 60,
  },
  {
    name: "a broken link between servers counts as a closed connection",
    tier: "network",
    edits: [
      {
        file: "src/monitor/disconnect-tracker.ts",
        find: "if (this.#isPathInDoubt(peer)) return sinceMs + Math.max(busGraceMs, disconnectGraceMs);",
        replace: "",
      },
    ],
    detectedBy: ["a brief server link fault marks no node down"],
    plan: "shell/server-link-recovers-within-grace-period.json",
    seeds: 100,
  },
  {
    name: "each part of a snapshot is sent three times",
    tier: "network",
    edits: [
      {
        file: "src/machine/scope-machine.ts",
        find: 'send: (to, message) => emit({ kind: "send", to, message }),\n        broadcast:',
        replace: `send: (to, message) => {
          for (let copies = message.kind === "snapshot" ? 3 : 1; copies > 0; copies -= 1)
            emit({ kind: "send", to, message });
        },
        broadcast:`,
      },
    ],
    detectedBy: ["a table is sent over a link about once"],
    plan: "shell/snapshot-over-a-low-bandwidth-link.json",
    seeds: 30,
  },
  {
    name: "idle nodes send a heartbeat with every tick",
    tier: "network",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "if (nowMs >= this.#beatAtMs) this.#beat(nowMs);",
        replace: "this.#beat(nowMs);",
      },
    ],
    detectedBy: ["an idle cluster goes quiet"],
    plan: "shell/node-starts-with-high-latency-to-its-peer.json",
    seeds: 30,
  },
];
