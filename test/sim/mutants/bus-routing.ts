import type { Mutant } from "./mutant.ts";

const BUS = "src/features/pubsub/bus/";
const CONVERGES = "presences converge in time";
const LOADS = "a loaded topic has the presences of all reachable nodes";

/** Bugs in topics and presences with `routing: "bus"`. */
export const BUS_ROUTING: readonly Mutant[] = [
  {
    name: "bus routing: a change is applied despite a gap before it",
    tier: "topics",
    edits: [
      {
        file: `${BUS}presence-replica.ts`,
        find: "if (before !== 0 && known?.version !== before) {",
        replace: "if (before !== 0 && known === undefined) {",
      },
    ],
    detectedBy: [CONVERGES],
    seeds: 500,
  },
  {
    name: "bus routing: a full list of members keeps those that it does not name",
    tier: "topics",
    edits: [
      {
        file: `${BUS}presence-replica.ts`,
        find: "if (before === 0) part.unnamed = new Set(part.members.keys());",
        replace: "",
      },
    ],
    detectedBy: [CONVERGES],
    seeds: 500,
  },
  {
    name: "bus routing: the presences of a node outlast it",
    tier: "topics",
    edits: [{ file: `${BUS}presence-replica.ts`, find: "this.#topicsByNode.add(node, topic);", replace: "" }],
    detectedBy: ["a node that is down has no presences"],
    seeds: 500,
  },
  {
    name: "bus routing: a dropped topic keeps the memory of other nodes' members",
    tier: "topics",
    edits: [
      {
        file: `${BUS}presence-replica.ts`,
        find: "for (const node of [...(topic.parts?.keys() ?? [])]) this.#removePart(topic, node);",
        replace: "",
      },
    ],
    detectedBy: ["the memory of tables is counted"],
    seeds: 30,
  },
  {
    name: "bus routing: changes are not repeated",
    tier: "topics",
    edits: [
      {
        file: `${BUS}presence-repairs.ts`,
        find: "merge(this.#recent[0] as Sent, group, hasAsked);",
        replace: "",
      },
    ],
    detectedBy: [CONVERGES],
    seeds: 500,
  },
  {
    name: "bus routing: the sweep never visits a topic",
    tier: "topics",
    edits: [{ file: `${BUS}presence-repairs.ts`, find: " + share * size;", replace: ";" }],
    detectedBy: [CONVERGES],
    seeds: 500,
  },
  {
    name: "bus routing: a node that comes up again is not asked for its presences",
    tier: "topics",
    edits: [
      { file: `${BUS}router.ts`, find: "if (!this.presence.replica.isEmpty) {", replace: "if (false) {" },
    ],
    detectedBy: [CONVERGES],
    seeds: 500,
  },
  {
    name: "bus routing: a load ends with the first reply",
    tier: "topics",
    edits: [
      {
        file: `${BUS}barrier.ts`,
        find: "if (this.#round.replied.size >= (this.#round.asked?.size ?? 0)) this.review();",
        replace: "this.finish(undefined);",
      },
    ],
    detectedBy: [LOADS, "after settled(), presences have been exchanged"],
    seeds: 100,
  },
  {
    name: "bus routing: unconfirmed broadcasts are not sent again after a reconnect",
    tier: "topics",
    edits: [
      {
        file: `${BUS}sender.ts`,
        find: "of this.#window.takeUnconfirmed())",
        replace: "of this.#window.takeUnconfirmed().slice(0, 0))",
      },
    ],
    detectedBy: ["no broadcast is lost without faults"],
    seeds: 500,
  },
  {
    name: "bus routing: the reserve for small messages grows with each reconnect",
    tier: "topics",
    edits: [
      {
        file: `${BUS}sender.ts`,
        find: "+= memoryOf(frame);\n      this.smallBytes += smallMemoryOf(frame);",
        replace: "+= memoryOf(frame);",
      },
    ],
    detectedBy: ["the reserve for small messages is counted"],
    seeds: 300,
  },
  {
    name: "bus routing: the bus is not told of the last unsubscribe",
    tier: "topics",
    edits: [
      {
        file: `${BUS}interest.ts`,
        find: "if (isSubscribed) this.#connection",
        replace: "if (isSubscribed && isWanted) this.#connection",
      },
    ],
    detectedBy: ["a node without users receives nothing of topics"],
    seeds: 30,
  },
];
