import { expect, test } from "vitest";
import { type ClusterNode, createPubSub, type Limits, type ProcessContext } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

/** More than the default of `limits.mailbox` and `limits.watchQueue`. */
const BURST = 10_500;
const KB_10 = "x".repeat(10_000);
const logger = { debug() {}, info() {}, warn() {}, error() {} };

async function run(
  limits: Partial<Limits>,
  workload: (sim: Simulation, node: ClusterNode, peer: ClusterNode) => Promise<void>,
) {
  await simulate({
    ...{ seeds: 1, nodes: 2, options: { limits, logger } },
    workload: (sim) => workload(sim, ...(sim.nodes as [ClusterNode, ClusterNode])),
  });
}

function repeat(times: number, send: (index: number) => void): void {
  for (let index = 0; index < times; index += 1) send(index);
}

/** A handler that waits until `open` is called, and counts what it gets and misses. */
function gated() {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  const seen = { handled: 0, missed: 0 };
  const handler = (_message: unknown, { missed }: Pick<ProcessContext, "missed">) => {
    seen.handled += 1;
    seen.missed += missed;
    return seen.handled === 1 ? opened : undefined;
  };
  return { handler, open, seen };
}

type Connect = (
  node: ClusterNode,
  sender: ClusterNode,
  handler: ReturnType<typeof gated>["handler"],
) => (index: number) => void;

const RECEIVERS: Record<string, Connect> = {
  process(node, sender, handler) {
    const { pid } = node.spawn(handler);
    return (index) => sender.send(pid, index);
  },
  member(node, sender, handler) {
    node.groups.join("rows", node.spawn(handler));
    return (index) => sender.groups.publish("rows", index);
  },
  listener(node, sender, handler) {
    const pubsub = createPubSub(sender);
    createPubSub(node).subscribe("rows", handler);
    return (index) => pubsub.broadcast("rows", index);
  },
  "listener with routing bus"(node, sender, handler) {
    const pubsub = createPubSub(sender, { routing: "bus" });
    createPubSub(node, { routing: "bus" }).subscribe("rows", handler);
    return (index) => pubsub.broadcast("rows", index);
  },
  singleton(node, sender, handle) {
    node.singleton("rows", () => ({ handle }));
    return (index) => sender.send({ name: "rows" }, index);
  },
  reader(node, sender, handler) {
    const [pubsub, messages] = [createPubSub(sender), createPubSub(node).messages("rows")];
    void (async () => {
      for await (const message of messages) await handler(message, { missed: 0 });
    })();
    return (index) => pubsub.broadcast("rows", index);
  },
};

test.each(
  Object.entries(RECEIVERS).flatMap(([kind, connect]) =>
    ["local", "remote"].map((from) => [kind, from, connect] as const),
  ),
)("a %s handles a long burst of a %s sender", (_kind, from, connect) =>
  run({}, async (sim, node, peer) => {
    const { handler, open, seen } = gated();
    const send = connect(node, from === "local" ? node : peer, handler);
    await sim.sleep(2_000);
    repeat(BURST, send);
    await sim.sleep(500);
    open();
    await sim.sleep(500);
    expect(seen).toEqual({ handled: BURST, missed: 0 });
  }),
);

test.each([
  ["spawn", {}, { mailbox: 10_000 }],
  ["limits", { mailbox: 10_000 }, {}],
])("a mailbox that is set in %s counts one-way messages", (_where, limits, options) =>
  run(limits, async (_sim, node) => {
    const process = node.spawn(() => {}, options);
    repeat(BURST, (index) => node.send(process, index));
    expect(node.stats().messages.mailboxFull).toBe(BURST - 10_000);
  }),
);

test("a call behind a long burst is refused", () =>
  run({}, async (_sim, node) => {
    const process = node.spawn(() => {});
    repeat(BURST, (index) => node.send(process, index));
    await expect(node.call(process, 0)).rejects.toMatchObject({ limit: "mailbox", allowed: 10_000 });
  }));

test("stuck processes give up their oldest messages for another's burst", () =>
  run({ inboundBytes: 2_000_000 }, async (sim, node) => {
    const [brief, ...flooded] = Array.from({ length: 11 }, gated).map((each) => ({
      ...each,
      process: node.spawn(each.handler),
    }));
    if (brief === undefined) throw new Error("no process");
    repeat(3, () => node.send(brief.process, KB_10));
    for (const { process } of flooded) node.send(process, "first");
    await sim.sleep(1);
    const call = node.call(flooded[0]?.process.pid ?? brief.process, KB_10).catch((error) => error);
    repeat(30, () => {
      for (const { process } of flooded) node.send(process, KB_10);
    });
    await sim.sleep(100);
    const healthy = gated();
    const process = node.spawn(healthy.handler);
    node.send(process, "first");
    await sim.sleep(1);
    repeat(50, () => node.send(process, KB_10));
    expect(await call).toMatchObject({ limit: "inboundBytes", outcome: "none" });

    for (const { open } of [healthy, brief, ...flooded]) open();
    await sim.sleep(100);
    expect([healthy.seen, brief.seen]).toEqual([
      { handled: 51, missed: 0 },
      { handled: 3, missed: 0 },
    ]);
    for (const { process } of flooded) node.send(process, "last");
    await sim.sleep(100);
    const missed = flooded.reduce((sum, { seen }) => sum + seen.missed, 0);
    expect(flooded.map(({ seen }) => seen.handled + seen.missed)).toEqual([33, ...Array(9).fill(32)]);
    expect(node.stats()).toMatchObject({ inboundBytes: 0, messages: { mailboxFull: missed } });
  }));

test("a stuck reader of a topic gives way to another's burst", () =>
  run({ watchBytes: 1_800_000 }, async (sim, node) => {
    const pubsub = createPubSub(node);
    const [stuck, healthy] = [pubsub.messages("old"), pubsub.messages("new")];
    for (const topic of ["old", "new"]) {
      repeat(BURST, (index) => pubsub.broadcast(topic, index));
      await sim.sleep(100);
    }
    await expect(stuck.next()).rejects.toMatchObject({ limit: "watchBytes" });
    expect(await healthy.next()).toMatchObject({ value: 0 });
  }));

test("slow members that share a backlog keep it beside another's flood", () =>
  run({ inboundBytes: 2_000_000 }, async (sim, node) => {
    const members = Array.from({ length: 20 }, gated);
    for (const { handler } of members) node.groups.join("rows", node.spawn(handler));
    repeat(20, () => node.groups.publish("rows", KB_10));
    await sim.sleep(100);
    const flooded = node.spawn(() => undefined);
    repeat(300, () => node.send(flooded, KB_10));
    for (const { open } of members) open();
    await sim.sleep(100);
    expect(members.map(({ seen }) => seen)).toEqual(Array(20).fill({ handled: 20, missed: 0 }));
  }));
