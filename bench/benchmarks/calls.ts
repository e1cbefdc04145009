// Bottleneck: the caller's processor time, or in `object-starts` the node that starts the objects. With a large state, it is
// decoding: each call gets its own copy, so that a failed call changes nothing.
import { mkdtempSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defineObject, fileObjects, memoryObjects, type ObjectStore, type Process } from "../../src/index.ts";
import { plainRequests } from "../baselines/plain-requests.ts";
import type { Benchmark, Contestant, Part, Place, Round } from "../contest.ts";
import { sendInLanes } from "../load/sending.ts";
import { until } from "../measuring/arrivals.ts";
import { redisStore } from "./redis-store.ts";

/** Calls that are under way at once. */
const IN_FLIGHT = 256;
const OBJECTS = 1_000;

/** Whatever is called answers: nothing is left to arrive or to remove. */
function part(send: (item: number, round: Round) => Promise<unknown>): Part {
  return {
    async prepare() {},
    send: (round) => sendInLanes(round.items, IN_FLIGHT, (item) => send(item, round)),
    async arrived() {},
    async clear() {},
  };
}

const { plainRequest, replyInbox } = plainRequests(`${IN_FLIGHT} under way at once`, part);

const call: Contestant = {
  name: "rollcall",
  does: `node.call() of a process on another node, which returns the message, ${IN_FLIGHT} under way at once`,
  async open({ index, node }: Place): Promise<Part> {
    let echo: Process | undefined;
    if (index === 1) {
      echo = node.spawn((message) => message);
      await node.names.register("echo", echo);
    }
    const { pid } = await node.names.waitFor("echo");
    return part(() => node.call(pid, "sixteen letters."));
  },
};

const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: {
    look: (self) => self.state.count,
    add(self) {
      self.state.count += 1;
      return self.state.count;
    },
  },
});

function objects(
  does: string,
  send: (place: Place, item: number, round: Round) => Promise<unknown>,
  store: (place: Place) => ObjectStore = () => memoryObjects(),
): Contestant {
  return {
    name: "rollcall",
    does: `${does}, ${IN_FLIGHT} under way at once`,
    async open(place: Place): Promise<Part> {
      const { index, node } = place;
      if (index === 1) node.host(Counter, { store: store(place) });
      await until(() => node.groups.list().some((group) => group.startsWith("objects:")));
      return part((item, round) => send(place, item, round));
    },
  };
}

const common = { unit: "calls a second", better: "more", items: { full: 10_000, quick: 1_000 } } as const;

export const calls: Benchmark = {
  ...common,
  name: "calls",
  what: "calls to a process on another node",
  items: { full: 30_000, quick: 1_000 },
  ours: call,
  references: [plainRequest, replyInbox],
};

export const objectCalls: Benchmark = {
  ...common,
  name: "object-calls",
  what: `calls that change nothing, to ${OBJECTS} objects that run on another node`,
  ours: objects(`calls to ${OBJECTS} running objects of another node`, ({ node }, item) =>
    node.object(Counter, String(item % OBJECTS)).look(),
  ),
  references: [plainRequest],
};

export const hotObject: Benchmark = {
  ...common,
  name: "hot-object",
  what: "calls that change one object on another node, each answered when it is saved in Redis, which writes no log here",
  servers: { redis: 3 },
  ours: objects(
    "calls to one object of another node, which saves to one Redis server",
    ({ node }) => node.object(Counter, "hot").add(),
    ({ redisUrls: [url = ""] }) => redisStore(url),
  ),
  references: [plainRequest],
};

export const hotFileObject: Benchmark = {
  ...common,
  name: "hot-file-object",
  what: "calls that change one object on another node, each answered when it is saved in a file",
  quickAlone: true,
  ours: objects(
    "calls to one object of another node, which saves to a temporary folder",
    ({ node }) => node.object(Counter, "hot").add(),
    ({ keep }) => {
      const folder = mkdtempSync(join(tmpdir(), "rollcall-bench-"));
      keep({ [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true, maxRetries: 3 }) });
      return fileObjects(folder);
    },
  ),
  references: [plainRequest],
};

export const objectStarts: Benchmark = {
  ...common,
  name: "object-starts",
  unit: "starts a second",
  what: "first calls to objects on another node, which starts them from a store in memory",
  ours: objects("one call to each of many objects that do not run yet", ({ node }, item, round) =>
    node.object(Counter, `${round.number}-${item}`).look(),
  ),
  references: [plainRequest],
};
