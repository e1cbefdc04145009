import { expect, test } from "vitest";
import { TopicSender } from "../../../../src/features/pubsub/bus/sender.ts";

test("long turns of the event loop do not slow down subscriptions further", async () => {
  let monotonicMs = 0;
  const endOfTurn: (() => void)[] = [];
  const pongs: (() => void)[] = [];
  const clock = {
    now: () => ({ monotonicMs }),
    after: () => () => {},
    endOfTurn: (run: () => void) => endOfTurn.push(run),
  };
  const connection = { connected: true, flush: () => new Promise<void>((resolve) => pongs.push(resolve)) };
  const sender = new TopicSender({ core: { clock, machine: { stamp() {} } } } as never, connection as never);
  let subscribed = 0;
  for (let topic = 0; topic < 20_000; topic += 1) {
    const run = (): void => {
      subscribed += 1;
      sender.countSubscription();
    };
    sender.scheduleSubscription({ run });
  }
  for (let turn = 0; turn < 4; turn += 1) {
    await new Promise(setImmediate);
    for (const pong of pongs.splice(0)) pong();
    await new Promise(setImmediate);
    // The program broadcasts, which refills the window, and then computes.
    sender.wake();
    await new Promise(setImmediate);
    monotonicMs += 150;
    for (const run of endOfTurn.splice(0)) run();
  }
  expect(subscribed).toBe(20_000);
});
