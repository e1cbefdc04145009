import { expect, test } from "vitest";
import { type ClusterNode, createPubSub, LimitExceededError } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";
import { Shells } from "../../../support/clusters/shells.ts";

class Position {}

type Send = (message: unknown) => unknown;

function errorOf(send: Send, message: unknown): Error {
  try {
    send(message);
  } catch (error) {
    return error as Error;
  }
  throw new Error("The message was accepted.");
}

function expectExplained({ message, stack }: Error, receiver: string): void {
  expect(message.split(". The message was for ").slice(1)).toEqual([`the ${receiver}.`]);
  expect(stack).toContain(message);
  expect(stack).toContain("refused-sends.test.ts");
}

async function sendsOf(node: ClusterNode): Promise<[receiver: string, send: Send][]> {
  const process = node.spawn(() => {});
  const { groups } = await node.scope("eu");
  const [topics, onBus] = [createPubSub(node), createPubSub(node, { name: "bus", routing: "bus" })];
  return [
    [`process ${process.pid}`, (value) => node.send(process, value)],
    [`process ${process.pid}`, (value) => node.send(process.pid, value)],
    ['name "match"', (value) => node.send({ name: "match" }, value)],
    ['name "match" in scope "eu"', (value) => node.send({ name: "match", scope: "eu" }, value)],
    ['strict name "boss"', (value) => node.send({ strictName: "boss" }, value)],
    [
      'object "ann" of type "cart"',
      (value) => node.send({ object: "cart", key: "ann" }, { call: "add", args: [value] }),
    ],
    ['service "mail"', (value) => node.send({ service: "mail" }, { call: "post", args: [value] })],
    ['group "players"', (value) => node.groups.publish("players", value)],
    ['group "players" in scope "eu"', (value) => groups.publish("players", value)],
    ['topic "news"', (value) => topics.broadcast("news", value)],
    ['topic "news"', (value) => topics.broadcastFrom(process, "news", value)],
    ['topic "news"', (value) => onBus.broadcast("news", value)],
  ];
}

test("a refused send shows its caller and receiver, for each kind of address", async () => {
  await simulate({
    seeds: 1,
    nodes: 1,
    async workload({ nodes }) {
      const node = nodes[0] as ClusterNode;
      const sends = await sendsOf(node);
      for (const message of [Buffer.alloc(2_000_000), { players: [{ at: new Position() }] }])
        for (const [receiver, send] of sends) expectExplained(errorOf(send, message), receiver);
      await node.stop();
      for (const [receiver, send] of sends) expectExplained(errorOf(send, 1), receiver);
    },
  });
});

test("onRefused gets the caller and receiver when the outbound queue is full", async () => {
  const shells = new Shells("full");
  const errors: Error[] = [];
  const limits = { messageBytes: 2_000, outboundBytes: 20_000 };
  const a = await shells.start("a", { limits, onRefused: (error) => errors.push(error) });
  const b = await shells.start("b");
  await shells.until(
    b.names.register(
      "match",
      b.spawn(() => {}),
    ),
  );
  await shells.run(100);
  for (let sent = 0; sent < 50; sent += 1) a.send({ name: "match" }, "x".repeat(1_000));
  expect(errors[0]).toMatchObject({ limit: "outboundBytes" });
  for (const error of errors) expectExplained(error, 'name "match"');
});

test("a send names no invalid address, and leaves the program's own errors unchanged", async () => {
  const a = await new Shells("own").start("a");
  for (const to of [null, "nobody", { name: "" }, { group: "g" }])
    expect(errorOf((value) => a.send(to as never, value), 1).message).not.toContain("was for");
  for (const own of [new Error("mine"), Object.freeze(new LimitExceededError("mine", 1, "Full"))]) {
    const to = { name: "match" };
    const options = {
      get from(): never {
        throw own;
      },
    };
    expect(errorOf((value) => a.send(to, value, options), 1)).toBe(own);
    expect(own.message).not.toContain("was for");
  }
});
