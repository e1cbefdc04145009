import { describe, expect, test } from "vitest";
import type { Link } from "../../../src/bus/nats/link.ts";
import { MIN_OVERLAP_MS, ServerMove, SUBSCRIPTIONS_PER_BATCH } from "../../../src/bus/nats/server-move.ts";
import { MIN_RETRY_MS } from "../../../src/kernel/time/retry-delay.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";

const MARKER = "inbox.move-1";
const MIB = 1024 * 1024;
const EMPTY = new Uint8Array(0);
/** Leaves room for the overhead of a message, so that a limit of n MiB holds n of these. */
const LARGE = new Uint8Array(MIB - 1_024);

/** A fake connection that delivers only the messages that the test forwards. */
class ScriptedLink {
  handlers: Parameters<Link["attach"]>[0] | undefined;
  hasEnded = false;
  markers = 0;
  commands = 0;

  command(): void {
    this.commands += 1;
  }

  attach(handlers: Parameters<Link["attach"]>[0]): void {
    this.handlers = handlers;
  }

  publish(subject: string): void {
    if (subject === MARKER) this.markers += 1;
  }

  async ping(): Promise<void> {}

  destroy(): void {
    this.hasEnded = true;
    this.handlers?.onEnd();
  }
}

/** Starts a server switch in virtual time, with both connections open. Each ping of the servers waits for `reply`. */
function beginMove(subscriptions = 1) {
  const clock = new VirtualClock();
  const [from, to] = [new ScriptedLink(), new ScriptedLink()];
  const pings: ((subjects: readonly string[] | undefined) => void)[] = [];
  const move = new ServerMove(from as never, to as never, {
    clock,
    subscriptions: new Array<string>(subscriptions).fill("SUB").values(),
    markerSubject: MARKER,
    pingServers: () => new Promise((resolve) => pings.push(resolve)),
    onRefusal() {},
  });
  let isOver = false;
  void move.overlap().then(() => {
    isOver = true;
  });
  const run = async (ms: number) => {
    const endMs = clock.now().monotonicMs + ms;
    do await new Promise(setImmediate);
    while ((clock.nextAtMs ?? Number.POSITIVE_INFINITY) <= endMs && clock.runNext());
    clock.runUntil(endMs);
  };
  const received = (subject: string, data = EMPTY) => to.handlers?.onMessage(1, { subject, data });
  const published = (subject: string, data = EMPTY) => move.published(subject, data);
  const reply = (subjects: readonly string[] | undefined) => {
    expect(pings).toHaveLength(1);
    pings.pop()?.(subjects);
    return run(MIN_RETRY_MS);
  };
  return { isOver: () => isOver, move, published, received, reply, run, to };
}

/** Runs a server switch up to the ping that confirms that both connections receive the same messages. */
async function untilConfirming() {
  const moving = beginMove();
  moving.move.receivedOnOld(MARKER);
  moving.received(MARKER);
  await moving.run(MIN_OVERLAP_MS);
  await moving.reply([]);
  return moving;
}

describe("testing a new NATS server before switching to it", () => {
  test("moving to another NATS server is abandoned if no test message gets through in 4.5 s", async () => {
    const { isOver, move, run, to } = beginMove();
    await run(4_499);
    expect(isOver()).toBe(false);
    await run(1);
    expect([isOver(), move.canSwitch, to.markers]).toEqual([true, false, 4]);
  });

  test("the timeout for switching NATS servers is extended once a test message gets through", async () => {
    const { isOver, move, received, run } = beginMove();
    move.receivedOnOld(MARKER);
    await run(8_000);
    expect([isOver(), move.canSwitch]).toEqual([false, false]);
    received(MARKER);
    expect(move.canSwitch).toBe(true);
  });

  test("moving to another NATS server is abandoned if test messages pass in only one direction", async () => {
    const { isOver, move, run } = beginMove();
    move.receivedOnOld(MARKER);
    await run(10_000);
    expect([isOver(), move.canSwitch]).toEqual([true, false]);
  });

  test("moving to another NATS server is abandoned if the new connection closes before the switch", async () => {
    const { isOver, move, reply, to } = await untilConfirming();
    to.destroy();
    await reply(undefined);
    expect([isOver(), move.canSwitch, move.isComplete]).toEqual([true, false, false]);
  });
});

test("a node finishes switching NATS servers only once its peers have answered a ping", async () => {
  const { isOver, reply } = await untilConfirming();
  for (let pings = 0; pings < 10; pings += 1) await reply(undefined);
  expect(isOver()).toBe(false);
  await reply([]);
  expect(isOver()).toBe(true);
});

describe.each([
  ["published", 8],
  ["received", 32],
] as const)("buffering of %s messages", (direction, limitMib) => {
  const numbers = (from: number, count: number) => Array.from({ length: count }, (_, at) => `${from + at}`);

  test(`a node that is switching NATS servers buffers only the newest ${limitMib} MiB of messages`, async () => {
    const moving = await untilConfirming();
    for (const subject of numbers(0, limitMib + 5)) moving[direction](subject, LARGE);
    expect(moving.move.finish()[direction].map(({ subject }) => subject)).toEqual(numbers(5, limitMib));
  });

  test("empty messages count towards the buffer limit while moving to another NATS server", async () => {
    const moving = await untilConfirming();
    for (const subject of numbers(0, limitMib)) moving[direction](subject, LARGE);
    for (let count = 0; count < 1_000; count += 1) moving[direction]("empty");
    expect(moving.move.finish()[direction][0]?.subject).toBe("1");
  });

  test("a node whose buffer overflows while switching NATS servers checks its peers again before finishing", async () => {
    const moving = await untilConfirming();
    for (const subject of numbers(0, limitMib + 1)) moving[direction](subject, LARGE);
    await moving.reply([]);
    expect(moving.isOver()).toBe(false);
    // These messages evict only messages from before the next ping.
    for (const subject of numbers(0, limitMib)) moving[direction](subject, LARGE);
    await moving.reply([]);
    expect(moving.isOver()).toBe(true);
  });
});

test("each batch of subscriptions waits for its own marker", async () => {
  const { move, received, run, to } = beginMove(2.5 * SUBSCRIPTIONS_PER_BATCH);
  for (const [batches, marker] of [
    [1, MARKER],
    [2, MARKER],
    [2, `${MARKER}-1`],
    [2.5, `${MARKER}-2`],
  ] as const) {
    await run(2_000);
    expect(to.commands).toBe(batches * SUBSCRIPTIONS_PER_BATCH);
    received(marker);
    expect(move.canSwitch).toBe(batches === 2.5);
  }
  expect(move.isComplete).toBe(false);
});

test("a move sends no further batch to a server that is cut off", async () => {
  const { isOver, run, to } = beginMove(2 * SUBSCRIPTIONS_PER_BATCH);
  await run(5_000);
  expect([isOver(), to.commands]).toEqual([true, SUBSCRIPTIONS_PER_BATCH]);
});
