// Bottleneck: the joining node's processor time, mostly for decoding and storing the entries.
import { type ClusterNode, natsBus, startNode } from "../../src/index.ts";
import { type Benchmark, type Contestant, type Part, PLACES, type Place } from "../contest.ts";
import { fillNames } from "../load/filling.ts";
import { sendInWindows } from "../load/sending.ts";
import { Arrivals, until } from "../measuring/arrivals.ts";
import { type LoopWatch, watchLoop } from "../measuring/event-loop.ts";

/** Members of groups take less time than names. */
const NAMES = 1_100_000;

/** What the cluster has in a quick run. */
const FEW = 1_000;

/** Those that have the entries. The first place joins. */
const HOLDERS = PLACES - 1;

const HOLD_UP = "longest hold-up of an event loop, ms";
const JOINED = "bench.join.joined";
const WANTED = "bench.join.wanted";
const DATA = "bench.join.data";
const CHUNK = new Uint8Array(64 * 1_024);

/** Chunks between two flushes. */
const WINDOW = 64;

/** What the joining node was last sent, which the plain client moves too. Only the process that joins knows it. */
let receivedBytes = 0;

async function holderOf({ index, url, quick, keep }: Place): Promise<ClusterNode> {
  const node = keep(
    await startNode({ cluster: "join", name: `holder-${index}`, bus: natsBus({ servers: url }) }),
  );
  await until(() => node.nodes().length === HOLDERS);
  const names = quick ? FEW : NAMES;
  const holder = node.spawn();
  await fillNames(
    node,
    names / HOLDERS,
    (item) => `${index}-${item}`,
    () => holder,
  );
  // Whoever still reads what the other has written would keep the newcomer waiting, or not hear it at all.
  await until(() => node.names.count() === names, 100);
  return node;
}

const holding = async (place: Place): Promise<Part> => {
  await holderOf(place);
  const joined = new Arrivals();
  place.connection.subscribe(JOINED, { callback: () => joined.add() });
  await place.connection.flush();
  let loop: LoopWatch | undefined;
  return {
    async prepare() {
      joined.expect(1);
    },
    async send() {},
    async arrived() {
      loop = watchLoop();
      await joined.completion;
      return { extras: { [HOLD_UP]: loop.stop() } };
    },
    async clear() {},
  };
};

const joining = async ({ connection, url, quick }: Place): Promise<Part> => {
  const expected = quick ? FEW : NAMES;
  let node: ClusterNode | undefined;
  return {
    async prepare() {
      // The tables of the node before it, which a process that joins does not have.
      globalThis.gc?.();
    },
    async send() {
      const loop = watchLoop();
      node = await startNode({
        cluster: "join",
        name: "joiner",
        bus: natsBus({ servers: url }),
        // A slow start is a figure, too.
        limits: { startMs: 240_000 },
      });
      connection.publish(JOINED);
      if (node.names.count() !== expected) throw new Error(`${node.names.count()} names of ${expected}`);
      receivedBytes = node.stats().frames.bytesReceived;
      return { extras: { [HOLD_UP]: loop.stop(), "received, MB": receivedBytes / 1e6 } };
    },
    async arrived() {},
    async clear() {
      await node?.stop();
    },
  };
};

const transfer: Contestant = {
  name: "plain transfer",
  does: `both others publish half of the bytes that the node received, in messages of ${CHUNK.length} bytes, until the first has them`,
  async open({ index, connection }: Place): Promise<Part> {
    const arrivals = new Arrivals();
    if (index === 0) {
      connection.subscribe(DATA, { callback: () => arrivals.add() });
    } else {
      const send = (): void => connection.publish(DATA, CHUNK);
      connection.subscribe(WANTED, {
        callback: (_error, message) =>
          void sendInWindows(Number(message.string()), WINDOW, send, () => connection.flush()),
      });
    }
    await connection.flush();
    return {
      async prepare() {},
      async send() {
        const each = Math.ceil(receivedBytes / CHUNK.length / HOLDERS);
        arrivals.expect(each * HOLDERS);
        connection.publish(WANTED, String(each));
        await arrivals.completion;
      },
      async arrived() {},
      async clear() {},
    };
  },
};

export const join: Benchmark = {
  name: "join",
  what: `a node joins a cluster of two nodes with ${NAMES} names. A hold-up is the longest on any of the three nodes, in processor time. In a process that has just started, the first ones are longer, until the code is compiled`,
  unit: "ms",
  better: "less",
  items: { full: NAMES, quick: FEW },
  ours: {
    name: "rollcall",
    does: "startNode(), until it resolves: the node has all names then",
    open: (place) => (place.index === 0 ? joining(place) : holding(place)),
  },
  references: [transfer],
};
