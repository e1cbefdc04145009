import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import type { Pid } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { BusObserver } from "../../support/network/bus-observer.ts";
import type { Received } from "../../support/worker/protocol.ts";
import { isCalled } from "../../support/worker/traffic.ts";
import type { Worker } from "../../support/worker/worker-client.ts";
import { agree, pidsIn, WorkerCluster } from "../../support/worker/worker-cluster.ts";

let cluster: WorkerCluster<3>;
let a: Worker;
let b: Worker;
let c: Worker;

beforeAll(async () => {
  cluster = await WorkerCluster.start(3, { proxied: true });
  [a, b, c] = cluster.workers;
});
beforeEach(() => cluster.forget());
afterEach(() => cluster.checkBugs());
afterAll(() => cluster[Symbol.asyncDispose]());

test("a group join takes effect locally at once, and replicates to all nodes (guarantee G1)", async () => {
  const [first, second] = [await a.node.spawn(), await b.node.spawn()];
  expect(await a.node.joinAndLook("local", first)).toMatchObject([{ pid: first, joins: 1 }]);
  await b.node.join("local", second);
  await agree([a, b, c], (worker) => pidsIn(worker, "local"), [first, second].sort());
});

test("adding several processes to a group adds none if one of them is remote (guarantee G1)", async () => {
  const [mine, theirs] = [await a.node.spawn(), await b.node.spawn()];
  await expect(a.node.join("foreign", theirs)).rejects.toMatchObject({ code: "NOT_LOCAL", pid: theirs });
  await expect(a.node.join("foreign", [mine, theirs])).rejects.toMatchObject({ code: "NOT_LOCAL" });
  await b.node.join("foreign", theirs);
  await agree([a, b, c], (worker) => pidsIn(worker, "foreign"), [theirs]);
});

test("group memberships converge on all nodes despite lost messages (guarantee G1)", async () => {
  const [stays, leaves, joins] = await a.node.spawnMany(3);
  const theirs = await b.node.spawn();
  if (stays === undefined || leaves === undefined || joins === undefined)
    throw new Error("three were spawned");
  await a.node.join("union", [stays, leaves]);
  await a.node.settled();
  // The bus drops messages for a disconnected node, so the node must catch up afterwards.
  cluster.proxy(a).cut();
  await a.node.leave("union", leaves);
  await a.node.join("union", joins);
  await b.node.join("union", theirs);
  cluster.proxy(a).heal();
  await agree([a, b, c], (worker) => pidsIn(worker, "union"), [stays, joins, theirs].sort());
});

test("messages between two processes arrive once and in order, however they are addressed (guarantee G2)", async () => {
  const target = await makeTarget("ordered");
  const count = 2_000;
  const answered = await Promise.all([
    a.node.sendMixed({ ...target, from: target.ofA, callMs: 20_000 }, 0, count),
    c.node.sendMixed({ ...target, from: target.ofC, callMs: 20_000 }, 0, count),
  ]);
  expect(answered).toStrictEqual([count / 5, count / 5]);
  await eventually(async () => (await b.node.received(target.pid)).length >= 2 * count);
  const received = await b.node.received(target.pid);
  const all = Array.from({ length: count }, (_, index) => index);
  expect(numbersFrom(received, target.ofA)).toStrictEqual(all);
  expect(numbersFrom(received, target.ofC)).toStrictEqual(all);
});

test("messages stay in order and are not duplicated when the sender's bus connection drops (guarantee G2)", async () => {
  const target = await makeTarget("dropped");
  const count = 20_000;
  let isSending = true;
  const sending = a.node.sendMixed({ ...target, from: target.ofA, callMs: 2_000 }, 0, count).finally(() => {
    isSending = false;
  });
  await eventually(async () => (await b.node.received(target.pid)).length > count / 100);
  cluster.proxy(a).cut();
  expect(isSending, "the drop is in the midst of it").toBe(true);
  cluster.proxy(a).heal();
  await sending;
  await a.node.flushed({ timeoutMs: 20_000 });
  await a.node.send(target.pid, count, { from: target.ofA });
  await eventually(async () => (await b.node.received(target.pid)).at(-1)?.message === count);
  const numbers = numbersFrom(await b.node.received(target.pid), target.ofA);
  for (const [index, number] of numbers.entries()) expect(number).toBeGreaterThan(numbers[index - 1] ?? -1);
  // A dropped connection must not lose messages that the bus had not yet confirmed.
  const told = numbers.filter((number) => !isCalled(number));
  expect(told.length).toBe((count * 4) / 5 + 1);
  expect((await a.node.stats()).reconnects).toBeGreaterThan(0);
});

test("publishing to a group sends one bus message per node, not one per member (guarantee G3)", async () => {
  await using observer = await BusObserver.start(cluster.server.url);
  const [near, far, alone] = [
    await a.node.spawnMany(20, "record"),
    await b.node.spawnMany(300, "record"),
    await b.node.spawn("record"),
  ];
  await a.node.join("crowd", near);
  await b.node.join("crowd", far);
  await c.node.join("crowd", await c.node.spawnMany(300, "record"));
  await b.node.join("one", alone);
  await Promise.all([a, b, c].map((worker) => worker.node.settled()));
  for (let message = 0; message < 10; message += 1) {
    expect(await a.node.publish("crowd", `to the crowd ${message}`)).toBe(620);
    expect(await a.node.publish("one", `to one ${message}`)).toBe(1);
  }
  for (const [worker, pids] of [
    [a, near],
    [b, far],
  ] as const) {
    for (const pid of [pids[0], pids.at(-1)] as readonly Pid[]) {
      await eventually(async () => (await worker.node.received(pid)).length === 10);
    }
  }
  await eventually(async () => (await b.node.received(alone)).length === 10);
  await observer.flush();
  expect(observer.carrying("to the crowd").length).toBeGreaterThan(0);
  expect(observer.carrying("to the crowd").length).toBeLessThanOrEqual(10 * 2);
  expect(observer.carrying("to one").length).toBeLessThanOrEqual(10);
});

interface Target {
  readonly pid: Pid;
  readonly name: string;
  readonly group: string;
  readonly ofA: Pid;
  readonly ofC: Pid;
}

/** Spawns a named process on node b that records its messages, in a group with members on all nodes. */
async function makeTarget(name: string): Promise<Target> {
  const pid = await b.node.spawn("record", { mailbox: 100_000 });
  await b.node.register(name, pid);
  await b.node.join(name, pid);
  for (const worker of [a, b, c]) await worker.node.join(name, await worker.node.spawn("record"));
  await Promise.all([a, b, c].map((worker) => worker.node.settled()));
  return { pid, name, group: name, ofA: await a.node.spawn(), ofC: await c.node.spawn() };
}

function numbersFrom(received: readonly Received[], sender: Pid): readonly number[] {
  return received.filter(({ from }) => from === sender).map(({ message }) => Number(message));
}
