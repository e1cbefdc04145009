import { expect, onTestFinished, test, vi } from "vitest";
import { ConnectionWatchdog } from "../../../../src/drivers/redis/objects/watchdog.ts";
import { realClock } from "../../../../src/kernel/time/real-clock.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

const TIMEOUT_MS = 1_000;
/** Silence is measured from the first watchdog check that notices it. */
const FIRST_CHECK_MS = 250;
const OUR_KEY = "k";

/** Runs the watchdog's timers in virtual time until the test ends. */
function useVirtualTime(): VirtualClock {
  const clock = new VirtualClock();
  const spies = [
    vi.spyOn(realClock, "after").mockImplementation((delayMs, run) => clock.after(delayMs, run)),
    vi.spyOn(realClock, "endOfTurn").mockImplementation((run) => run()),
    vi
      .spyOn(realClock as Required<typeof realClock>, "monotonicMs")
      .mockImplementation(() => clock.now().monotonicMs),
  ];
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore();
  });
  return clock;
}

function fakeConnection() {
  const queue: { command: { name: string; args: readonly unknown[] } }[] = [];
  const stream = {
    bytesRead: 0,
    destroyed: false,
    destroy() {
      stream.destroyed = true;
      queue.length = 0;
    },
  };
  const commandQueue = { peekFront: () => queue[0] };
  return { commandQueue, queue, stream };
}

function watch(connection = fakeConnection(), client: object = connection) {
  const clock = useVirtualTime();
  const watchdog = new ConnectionWatchdog(client);
  const send = (args: readonly (string | Buffer)[] = [OUR_KEY], timeoutMs = TIMEOUT_MS) => {
    connection.queue.push({ command: { name: "evalsha", args } });
    watchdog.onSent({ timeoutMs }, args);
  };
  const isClosedAfter = (ms: number) => {
    clock.advanceBy(ms);
    return connection.stream.destroyed;
  };
  return { ...connection, clock, isClosedAfter, send };
}

test("the Redis object store closes a connection that is unresponsive for the timeout", () => {
  const { isClosedAfter, send } = watch();
  send();
  expect([isClosedAfter(FIRST_CHECK_MS + TIMEOUT_MS - 1), isClosedAfter(1)]).toEqual([false, true]);
});

test("the object store detects an unresponsive Redis connection even while it keeps sending", () => {
  const { clock, isClosedAfter, send } = watch();
  for (let index = 0; index < 12; index += 1) {
    send();
    clock.advanceBy(100);
  }
  expect([clock.pending, isClosedAfter(0), isClosedAfter(50)]).toEqual([1, false, true]);
});

test("a Redis connection stays open while the bytes of a long reply arrive", () => {
  const { isClosedAfter, send, stream } = watch();
  send();
  for (let index = 0; index < 10; index += 1) {
    expect(isClosedAfter(TIMEOUT_MS)).toBe(false);
    stream.bytesRead += 1;
  }
  expect(isClosedAfter(FIRST_CHECK_MS + TIMEOUT_MS)).toBe(true);
});

test("an idle Redis connection has no watchdog timer until its next request", () => {
  const { clock, isClosedAfter, queue, send } = watch();
  send();
  clock.advanceBy(500);
  queue.shift();
  expect([isClosedAfter(60_000), clock.pending]).toEqual([false, 0]);
  send();
  expect([isClosedAfter(FIRST_CHECK_MS + TIMEOUT_MS - 1), isClosedAfter(1)]).toEqual([false, true]);
});

test("the timeout of a large Redis write starts only when the previous request has finished", () => {
  const { clock, isClosedAfter, queue, send } = watch();
  send();
  send([OUR_KEY, Buffer.alloc(65_536)], 5_000);
  send();
  clock.advanceBy(500);
  queue.shift();
  expect([isClosedAfter(FIRST_CHECK_MS + 4_999), isClosedAfter(1)]).toEqual([false, true]);
});

test("when one Redis Cluster server is unresponsive, only the connection to that server is closed", () => {
  const [idle, silent] = [fakeConnection(), fakeConnection()];
  const { isClosedAfter, send } = watch(silent, { isCluster: true, nodes: () => [idle, silent] });
  send();
  expect([isClosedAfter(FIRST_CHECK_MS + TIMEOUT_MS), idle.stream.destroyed]).toEqual([true, false]);
});
