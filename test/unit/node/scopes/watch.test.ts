import { describe, expect, test } from "vitest";
import { AbortListeners } from "../../../../src/kernel/abort-listeners.ts";
import { BusClosedError, LimitExceededError } from "../../../../src/kernel/errors/errors.ts";
import type { Clock } from "../../../../src/kernel/time/clock.ts";
import { realClock } from "../../../../src/kernel/time/real-clock.ts";
import { EventStreams, type Watcher, WatchQuota } from "../../../../src/runtime/watches/event-streams.ts";
import { WatchBudget } from "../../../../src/runtime/watches/watch-budget.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

/** Sets up event streams over a state that is a single counter. */
function setUp(options: { watchQueue?: number; watches?: number; clock?: Clock } = {}) {
  let value = 0;
  const interest: boolean[] = [];
  const quota = new WatchQuota(
    new AbortListeners(),
    { watches: options.watches ?? 100, watchQueue: options.watchQueue ?? 3 },
    new WatchBudget(1_000_000, options.clock ?? new VirtualClock()),
  );
  const streams = new EventStreams<string>({
    quota,
    snapshot: (kind, key) => `${kind}${key ?? ""} ${value}`,
    onInterest: (watched) => interest.push(watched),
  });
  const change = (key: string | undefined = undefined): void => {
    value += 1;
    streams.emit(key, `to ${value}`);
  };
  return { change, streams, interest, quota };
}

async function take<T>(watch: AsyncIterator<T>, count: number): Promise<T[]> {
  const taken: T[] = [];
  for (let index = 0; index < count; index += 1) taken.push((await watch.next()).value);
  return taken;
}

describe("a watch", () => {
  test("a watch starts with the state at the time it was opened", async () => {
    const { change, streams } = setUp();
    change();
    const watch = streams.open(undefined, undefined);
    change();
    change();
    expect(await take(watch, 3)).toEqual(["state 1", "to 2", "to 3"]);
  });

  test("a watch delivers events in order to readers that are already waiting", async () => {
    const { change, streams } = setUp();
    const watch = streams.open(undefined, undefined);
    const readers = [watch.next(), watch.next(), watch.next()];
    change();
    change();
    expect((await Promise.all(readers)).map(({ value }) => value)).toEqual(["state 0", "to 1", "to 2"]);
  });

  test("a watcher that falls too far behind gets a fresh snapshot instead of the missed events", async () => {
    const { change, streams, quota } = setUp({ watchQueue: 3 });
    const watch = streams.open(undefined, undefined);
    for (let count = 0; count < 3; count += 1) change();
    expect(await take(watch, 4)).toEqual(["state 0", "to 1", "to 2", "to 3"]);
    for (let count = 0; count < 50; count += 1) change();
    expect(await take(watch, 1)).toEqual(["resync 53"]);
    change();
    expect(await take(watch, 1)).toEqual(["to 54"]);
    expect(quota.resyncs).toBe(1);
  });

  test("after a long queue overflows, the event loop runs before the table is listed, and no change is lost", async () => {
    const { change, streams } = setUp({ watchQueue: 1_000, clock: realClock });
    const watch = streams.open(undefined, undefined);
    setImmediate(() => setImmediate(() => change()));
    for (let count = 0; count < 2_000; count += 1) change();
    const [first, second] = [watch.next(), watch.next()];
    expect((await first).value).toBe("resync 2001");
    change();
    expect((await second).value).toBe("to 2002");
  });

  test("a watch that is closed while its resync waits ends at once, without listing the table", async () => {
    const { change, streams, quota } = setUp({ watchQueue: 1_000 });
    const watch = streams.open(undefined, undefined);
    for (let count = 0; count < 2_000; count += 1) change();
    const next = watch.next();
    await watch.return();
    expect(await next).toEqual({ value: undefined, done: true });
    expect(quota.resyncs).toBe(0);
  });

  test("a watch's initial state does not count against its queue limit", async () => {
    const { change, streams } = setUp({ watchQueue: 2 });
    const watch = streams.open(undefined, undefined);
    change();
    change();
    expect(await take(watch, 3)).toEqual(["state 0", "to 1", "to 2"]);
  });

  test("a watch can follow one key or all keys", async () => {
    const { change, streams } = setUp();
    const [one, all] = [streams.open("one", undefined), streams.open(undefined, undefined)];
    change("one");
    change("two");
    change("one");
    expect(await take(one, 3)).toEqual(["stateone 0", "to 1", "to 3"]);
    expect(await take(all, 4)).toEqual(["state 0", "to 1", "to 2", "to 3"]);
  });
});

describe("closing a watch", () => {
  test("a watch ends when its iterator is closed, aborted or disposed", async () => {
    const { streams, interest, quota } = setUp();
    const controller = new AbortController();
    const watches = [
      streams.open(undefined, undefined),
      streams.open("k", controller.signal),
      streams.open("k", undefined),
    ];
    expect([interest, quota.used]).toEqual([[true], 3]);
    const waiting = watches[0]?.next().then(() => watches[0]?.next());
    await Promise.resolve();
    await watches[0]?.return();
    expect(await waiting).toEqual({ value: undefined, done: true });
    controller.abort();
    expect(await watches[1]?.next()).toEqual({ value: undefined, done: true });
    await watches[2]?.[Symbol.asyncDispose]();
    expect([interest, quota.used]).toEqual([[true, false], 0]);
    const aborted = streams.open(undefined, AbortSignal.abort());
    expect(await aborted.next()).toEqual({ value: undefined, done: true });
    expect(quota.used).toBe(0);
    for await (const event of streams.open(undefined, undefined)) {
      expect(event).toBe("state 0");
      break;
    }
    expect(quota.used).toBe(0);
  });

  test("when the node stops, a watch delivers its queued events and then ends", async () => {
    const { change, streams } = setUp();
    const watch = streams.open(undefined, undefined);
    change();
    streams.close();
    expect(await take(watch, 2)).toEqual(["state 0", "to 1"]);
    expect(await watch.next()).toEqual({ value: undefined, done: true });
  });

  test("when a node closes with an error, each watch throws that error exactly once", async () => {
    const { streams } = setUp();
    const watch = streams.open(undefined, undefined);
    await watch.next();
    const readers = [watch.next(), watch.next()];
    streams.close(new BusClosedError("gone"));
    await expect(readers[0]).rejects.toThrow("gone");
    expect(await readers[1]).toEqual({ value: undefined, done: true });
    const other = setUp().streams;
    const later = other.open(undefined, undefined);
    other.close(new BusClosedError("gone"));
    expect((await later.next()).value).toBe("state 0");
    await expect(later.next()).rejects.toThrow("gone");
    expect(await later.next()).toEqual({ value: undefined, done: true });
  });

  test("opening more watches than the configured limit is refused", () => {
    const { streams, interest, quota } = setUp({ watches: 2 });
    const fails = (): Watcher<string> => {
      throw new Error("no");
    };
    expect(() => streams.add("k", fails)).toThrow("no");
    expect([interest, quota.used]).toEqual([[true, false], 0]);
    streams.open(undefined, undefined);
    streams.open(undefined, undefined);
    expect(() => streams.open(undefined, undefined)).toThrow(LimitExceededError);
  });

  test("waiting for a name to be registered does not count against the limit on watchers", () => {
    const { streams, quota } = setUp({ watches: 1 });
    const waiter: Watcher<string> = { push: () => {}, end: () => {} };
    streams.add("k", () => waiter);
    expect(quota.used).toBe(0);
    streams.open(undefined, undefined);
    const other = { ...waiter };
    streams.add("k", () => other);
    streams.remove(waiter, "k");
    streams.remove(other, "k");
    expect(quota.used).toBe(1);
    expect(() => streams.open(undefined, undefined)).toThrow(LimitExceededError);
  });
});
