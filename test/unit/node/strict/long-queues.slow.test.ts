import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { RESERVATION_MS } from "../../../../src/lease/limits.ts";
import { WaiterQueue } from "../../../../src/lease/memory/queue.ts";
import { makeSessionId } from "../../../../src/lease/requests.ts";
import { setUp } from "./fixture.ts";

const WAITERS = 200;

/** Starts three nodes, of which `a` holds "x", and counts the votes that one server is asked for. */
async function heldName() {
  const { shells, start, store } = setUp("long queues");
  const counts = { votes: 0 };
  const open = store.open.bind(store);
  store.open = (options) => {
    const links = open(options);
    const send: typeof links.send = (server, id, request) => {
      if (server === 0 && request.kind === "acquire") counts.votes += request.items.length;
      links.send(server, id, request);
    };
    return { ...links, send };
  };
  const [a, b, c] = [await start("a"), await start("b"), await start("c")];
  const held = await shells.until(a.strictNames.register("x", a.spawn()));
  counts.votes = 0;
  const served: number[] = [];
  let queued = 0;
  const takeTurn = async (node: ClusterNode, signal?: AbortSignal) => {
    const index = queued++;
    const lease = await node.strictNames.register("x", node.spawn(), {
      wait: true,
      timeoutMs: 60_000,
      signal,
    });
    served.push(index);
    await lease.release();
  };
  const sleep = (ms: number) => shells.until(pause(shells.clock, ms));
  return { a, b, c, counts, held, served, shells, sleep, store, takeTurn };
}

test.each(["releases it", "is cut off"])(
  "a long queue costs few requests per grant after the holder %s",
  async (event) => {
    const { a, b, c, counts, held, served, shells, sleep, store, takeTurn } = await heldName();
    const turns: Promise<void>[] = [];
    while (turns.length < WAITERS) {
      turns.push(takeTurn(turns.length % 3 === 0 ? b : c));
      await sleep(5);
    }
    if (event === "releases it") void held.release();
    else store.partition((_server, client) => client === a.id);
    await shells.until(Promise.race(turns));
    counts.votes = 0;
    await shells.until(Promise.all(turns));
    expect(served).toEqual([...turns.keys()]);
    expect(counts.votes).toBeLessThan(3 * WAITERS);
  },
);

test("waiters that arrive together cost few requests per grant", async () => {
  const { b, c, counts, held, shells, takeTurn } = await heldName();
  const turns = Array.from({ length: WAITERS }, (_, index) => takeTurn(index % 2 === 0 ? b : c));
  await shells.until(Promise.all([held.release(), ...turns]));
  expect(counts.votes).toBeLessThan(6 * WAITERS);
});

test("waiters that abort at their turn pass the name on", async () => {
  const { b, c, counts, held, served, sleep, takeTurn } = await heldName();
  const controller = new AbortController();
  void Promise.allSettled(Array.from({ length: WAITERS }, () => takeTurn(b, controller.signal)));
  await sleep(50);
  void takeTurn(c).catch(() => {});
  await sleep(50);
  counts.votes = 0;
  void held.release();
  await sleep(2);
  controller.abort();
  await sleep(RESERVATION_MS / 2);
  expect(served).toEqual([WAITERS]);
  expect(counts.votes).toBeLessThan(5);
});

test("waiters that the servers have skipped follow each other without polling", async () => {
  const { b, c, held, served, shells, sleep, store, takeTurn } = await heldName();
  const turns = Array.from({ length: 10 }, () => takeTurn(b));
  await sleep(50);
  const heal = store.partition((_server, client) => client === b.id);
  await shells.until(Promise.all([held.release(), takeTurn(c)]));
  heal();
  void Promise.allSettled(turns);
  await sleep(RESERVATION_MS);
  expect(served).toEqual([turns.length, ...turns.keys()]);
});

test("a server checks each session of a queue once per request", () => {
  let checks = 0;
  const queue = new WaiterQueue(() => ++checks > 0);
  for (let claim = 1; claim <= WAITERS; claim += 1) queue.enter(makeSessionId("a", claim % 2), claim, 0);
  expect(queue.size).toBe(WAITERS);
  expect(checks).toBeLessThanOrEqual(2 * WAITERS);
});
