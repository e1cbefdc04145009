// `disconnectGraceMs` bounds `object-recovery`, and `ttlMs` bounds `strict-recovery`. In `object-drain`, the draining node
// stops its objects and releases their shards in code that V8 has not optimized yet. The cost per item of `--against` is that
// of the other nodes.
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import type { ObjectHost } from "../../src/index.ts";
import type { Benchmark, Contestant, Findings, Part, Place, Round } from "../contest.ts";
import { sendInLanes } from "../load/sending.ts";
import { until } from "../measuring/arrivals.ts";
import { counterOf, startObjectNode, TTL_MS } from "../programs/object-host-setup.ts";
import { percentile } from "../results/statistics.ts";
import { redisStore } from "./redis-store.ts";

const PROGRAM = fileURLToPath(new URL("../programs/object-host.js", import.meta.url));
const CALLERS = 16;
const IN_FLIGHT = 256;
const POLL_MS = 100;
const PAUSE = "p99 of the calls meanwhile, ms";
/** Above what anybody waits on a busy machine. */
const PATIENCE_MS = 60_000;

type Add = (item: number, id?: string) => Promise<number>;
type End = (host: ChildProcess, add: Add, items: number) => Promise<Findings>;

/** The first place calls. All objects run in a further process, and go to the second place when that ends. */
function moving(cluster: string, strict: boolean, does: string, end: End): Contestant {
  return {
    name: "rollcall",
    does,
    async open({ index, url, redisUrls, keep }: Place): Promise<Part> {
      const setup = { url, redisUrls, cluster, strict };
      const node = keep(await startObjectNode(setup, `place-${index}`));
      const store = redisStore(redisUrls[0] ?? "");
      const adder = ({ number }: Round): Add => {
        const Counter = counterOf(setup, number);
        return (item, id) =>
          node.object(Counter, String(item), { timeoutMs: PATIENCE_MS, ...(id && { id }) }).add();
      };
      let leaver: ChildProcess | undefined;
      let heir: ObjectHost | undefined;
      return {
        async prepare(round) {
          const Counter = counterOf(setup, round.number);
          if (index === 1) heir = node.host(Counter, { store });
          else {
            leaver = fork(PROGRAM, [JSON.stringify(setup), String(round.number)], { execArgv: [] });
            await until(() => node.groups.count(`objects:${Counter.name}`) === 2, 20);
            // A host that joins gets its shards only by and by.
            await sendInLanes(round.items, IN_FLIGHT, async (item) => {
              const counter = node.object(Counter, String(item), { timeoutMs: PATIENCE_MS });
              while ((await counter.hostPid()) !== leaver?.pid) await sleep(POLL_MS);
            });
            await sendInLanes(round.items, IN_FLIGHT, adder(round));
          }
        },
        send(round) {
          if (leaver === undefined) throw new Error("the round was not prepared");
          return end(leaver, adder(round), round.items);
        },
        async arrived() {},
        async clear() {
          if (leaver?.kill("SIGKILL") === true) await once(leaver, "exit");
          await heir?.close();
        },
      };
    },
  };
}

/** Each object has counted once before its node ended. */
function checkKept(count: number): void {
  if (count < 2) throw new Error("an object has lost its state");
}

const drain: End = async (host, add, items) => {
  const tookMs: number[] = [];
  const beganMs = performance.now();
  let drainedMs: number | undefined;
  let calls = 0;
  host.once("message", () => {
    drainedMs = performance.now() - beganMs;
  });
  host.send("drain");
  const caller = async (): Promise<void> => {
    while (drainedMs === undefined) {
      const atMs = performance.now();
      calls += 1;
      checkKept(await add(calls % items));
      tookMs.push(performance.now() - atMs);
    }
  };
  await Promise.all(Array.from({ length: CALLERS }, caller));
  return {
    figure: drainedMs ?? 0,
    extras: { [PAUSE]: percentile(tookMs, 0.99), "the longest of them, ms": percentile(tookMs, 1) },
  };
};

const kill: End = async (host, add, items) => {
  host.kill("SIGKILL");
  await sendInLanes(items, IN_FLIGHT, (item) => add(item, "after the kill").then(checkKept));
  return {};
};

const common = {
  unit: "ms",
  better: "less",
  places: 2,
  rounds: 3,
  servers: { redis: 3 },
  references: [],
} as const;
const KILLING =
  "SIGKILL of the node with all objects, until each has saved a change in Redis on another node";

export const objectMoves: readonly Benchmark[] = [
  {
    ...common,
    name: "object-drain",
    what: "a node with objects drains under load",
    items: { full: 10_000, quick: 20 },
    ours: moving(
      "drain",
      false,
      `drain(), while ${CALLERS} callers change its objects, which are kept in Redis. No call may fail`,
      drain,
    ),
  },
  {
    ...common,
    name: "object-recovery",
    what: "the objects of a killed node are back",
    items: { full: 100, quick: 20 },
    ours: moving("recovery", false, KILLING, kill),
  },
  {
    ...common,
    name: "strict-recovery",
    what: `the strict objects of a killed node are back, with a ttlMs of ${TTL_MS}`,
    items: { full: 100, quick: 20 },
    ours: moving("short-leases", true, KILLING, kill),
  },
];
