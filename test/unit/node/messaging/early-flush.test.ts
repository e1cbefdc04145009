import { expect, test } from "vitest";
import { Shells } from "../../../support/clusters/shells.ts";

async function start() {
  const shells = new Shells("early-flush");
  const [a, b] = [await shells.start("a"), await shells.start("b")];
  const { promise: released, resolve: release } = deferredValue();
  const echo = b.spawn((message) => released.then(() => message), { concurrency: 100 });
  await shells.run(1_000);
  return { a, b, echo, release, shells };
}

function deferredValue() {
  let resolve = () => {};
  const promise = new Promise<void>((done) => {
    resolve = done;
  });
  return { promise, resolve };
}

/** The virtual clock does not end the turn meanwhile. */
async function runMicrotasks() {
  for (let depth = 0; depth < 20; depth += 1) await Promise.resolve();
}

test("a single call and its reply are sent before the event-loop iteration ends", async () => {
  const { a, b, echo, release, shells } = await start();
  const sentByA = a.stats().frames.sent;
  const answer = a.call(echo.pid, 1);
  await runMicrotasks();
  expect(a.stats().frames.sent).toBe(sentByA + 1);
  await shells.run(100);
  const sentByB = b.stats().frames.sent;
  release();
  await runMicrotasks();
  expect(b.stats().frames.sent).toBe(sentByB + 1);
  expect(await shells.until(answer)).toBe(1);
});

test("all calls after the first in one event-loop iteration are batched into one frame", async () => {
  const { a, echo, release, shells } = await start();
  const sent = a.stats().frames.sent;
  const answers = [];
  for (let index = 0; index < 10; index += 1) {
    answers.push(a.call(echo.pid, index));
    await runMicrotasks();
  }
  expect(a.stats().frames.sent).toBe(sent + 1);
  await shells.run(0);
  expect(a.stats().frames.sent).toBe(sent + 2);
  release();
  expect(await shells.until(Promise.all(answers))).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
});

test("only the first call in each event-loop iteration bypasses batching", async () => {
  const { a, echo, shells } = await start();
  for (let turn = 0; turn < 2; turn += 1) {
    const sent = a.stats().frames.sent;
    for (let index = 0; index < 3; index += 1) {
      // Each call is aborted before the next begins, so each is the only pending one.
      const controller = new AbortController();
      a.call(echo.pid, index, { signal: controller.signal }).catch(() => undefined);
      await runMicrotasks();
      controller.abort();
    }
    expect(a.stats().frames.sent).toBe(sent + 1);
    await shells.run(0);
  }
});

test("calls and replies are held for batching while another call is pending", async () => {
  const { a, b, echo, release, shells } = await start();
  const hanging = b.spawn(() => new Promise(() => undefined));
  a.call(hanging.pid, 0).catch(() => undefined);
  await shells.run(100);
  const sentByA = a.stats().frames.sent;
  const answer = a.call(echo.pid, 1);
  await runMicrotasks();
  expect(a.stats().frames.sent).toBe(sentByA);
  await shells.run(100);
  const sentByB = b.stats().frames.sent;
  release();
  await runMicrotasks();
  expect(b.stats().frames.sent).toBe(sentByB);
  expect(await shells.until(answer)).toBe(1);
});
