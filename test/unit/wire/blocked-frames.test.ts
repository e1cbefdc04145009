import { describe, expect, test } from "vitest";
import { LimitExceededError } from "../../../src/index.ts";
import { Shells } from "../../support/clusters/shells.ts";
import { loseFrame, type SeenFrame } from "../../support/network/lose-frame.ts";

const large = (kib = 500): Buffer => Buffer.alloc(kib * 1_024);

/** Node a sends. The log of b and of c has their messages and gaps, in order. */
async function setUp() {
  const shells = new Shells("blocked");
  const [a, ...others] = await shells.startAll("a", "b", "c");
  const [b, c] = others.map((node) => {
    const log: unknown[] = [];
    const process = node.spawn((message) => {
      log.push(Buffer.isBuffer(message) ? message.length / 1_024 : message);
      return "done";
    });
    node.groups.join("all", process);
    void (async () => {
      for await (const { kind } of node.watchNodes()) if (kind === "gap") log.push("gap");
    })();
    return { node, log, pid: process.pid, messages: () => log.filter((entry) => entry !== "gap") };
  });
  if (b === undefined || c === undefined) throw new Error("A node is missing.");
  await shells.run(2_000);
  const loseAll = (isChosen: (frame: SeenFrame) => boolean) => loseFrame(shells.network, isChosen, Infinity);
  const limitPathToB = (kib: number) => loseAll(({ bytes, to }) => to === "b" && bytes > kib * 1_024);
  return { shells, a, b, c, loseAll, limitPathToB };
}

describe("a message that the bus cannot carry", () => {
  test("is dropped with a warning and a gap, and later messages arrive in order", async () => {
    const { shells, a, b, limitPathToB } = await setUp();
    const { lost } = limitPathToB(100);
    for (const message of ["before", large(), "one", "two"]) a.send(b.pid, message);
    await shells.run(11_000);
    expect(b.log.slice(0, 2)).toEqual(["before", "gap"]);
    expect(b.messages()).toEqual(["before", "one", "two"]);
    expect(a.stats().discarded.limit).toBe(1);
    expect(shells.problems.map(({ message }) => message)).toEqual([expect.stringContaining("max_payload")]);
    expect(lost.length).toBeLessThan(25);
  });

  test("fails its call, as a request and as a reply", async () => {
    const { shells, a, b, limitPathToB } = await setUp();
    limitPathToB(100);
    const options = { timeoutMs: 60_000 };
    await expect(shells.until(a.call(b.pid, large(), options), 11_000)).rejects.toThrow(LimitExceededError);
    const { pid } = a.spawn(() => large());
    await expect(shells.until(b.node.call(pid, 1, options), 11_000)).rejects.toThrow(/cannot carry/);
  });

  test("is dropped from a broadcast only for the node that it cannot reach", async () => {
    const { shells, a, b, c, limitPathToB } = await setUp();
    limitPathToB(100);
    for (const message of [large(), "one"]) a.groups.publish("all", message);
    await shells.run(11_000);
    a.groups.publish("all", "two");
    await shells.run(100);
    expect([b.log[0], b.messages(), c.log]).toEqual(["gap", ["one", "two"], [500, "one", "two"]]);
  });

  test("does not hold up its peer as long again if more follow", async () => {
    const { shells, a, b, limitPathToB } = await setUp();
    limitPathToB(100);
    for (const message of [large(), "one", large(400), large(90), large(510), "two"]) a.send(b.pid, message);
    await shells.run(13_000);
    expect(b.messages()).toEqual(["one", 90, "two"]);
  });

  test("does not take the other messages of its frame with it", async () => {
    const { shells, a, b, limitPathToB } = await setUp();
    limitPathToB(16);
    for (const message of [large(10), large(10), large(20), "one", large(10)]) a.send(b.pid, message);
    await shells.run(17_000);
    expect(b.messages()).toEqual([10, 10, "one", 10]);
  });

  test("is dropped alone, although the link that it closes loses frames for another node", async () => {
    const { shells, a, b, c, loseAll } = await setUp();
    let closedAtMs = Number.NEGATIVE_INFINITY;
    loseAll(({ bytes, hasUserMessages }) => {
      const nowMs = shells.clock.now().monotonicMs;
      if (bytes > 100_000) closedAtMs = nowMs;
      return hasUserMessages && nowMs - closedAtMs < 1_500;
    });
    a.send(b.pid, large());
    a.send(c.pid, large(10));
    await shells.run(16_000);
    expect([b.log[0], c.log]).toEqual(["gap", [10]]);
  });
});

test.each([
  ["all frames", () => true],
  ["all user messages", (frame: SeenFrame) => frame.hasUserMessages],
  ["all large frames", (frame: SeenFrame) => frame.bytes > 100_000],
])("losing %s for less than the down time drops nothing", async (name, isLost) => {
  const { shells, a, b, loseAll } = await setUp();
  const { stop } = loseAll((frame) => frame.to === "b" && isLost(frame));
  for (const message of [large(), "one"]) a.send(b.pid, message);
  await shells.run(name === "all frames" ? 5_000 : 7_950);
  stop();
  await shells.run(3_000);
  expect(b.log).toEqual([500, "one"]);
});

test("a resend does not wait for room in the window that the lost frames fill", async () => {
  const { shells, a, b, loseAll } = await setUp();
  const { lost } = loseFrame(shells.network, ({ bytes }) => bytes > 100_000);
  const acks = loseAll(({ flow }) => flow.includes("ack"));
  a.send(b.pid, large());
  await shells.run(300);
  expect([lost.length, b.log]).toEqual([1, [500]]);
  acks.stop();
});
