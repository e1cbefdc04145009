import { describe, expect, test, vi } from "vitest";
import { Loader } from "../../../../../../src/features/objects/host/activation/loader.ts";
import { OBJECT_BYTES } from "../../../../../../src/features/objects/host/activation/memory-account.ts";
import {
  type PendingRequest,
  StartingObject,
} from "../../../../../../src/features/objects/host/starts/starting-object.ts";
import { NOT_STARTED } from "../../../../../../src/features/objects/messages.ts";
import {
  currentOnStopContext,
  OnStopContext,
  runForOnStop,
} from "../../../../../../src/runtime/callbacks/on-stop-context.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";
import { LIMIT, no, setUpMemory, yes } from "../../eviction/memory-fakes.ts";

function setUp(stoppingSinceMs?: number) {
  const node = setUpMemory();
  const starting = new StartingObject(
    { type: "cart", key: "a", shard: 0 },
    { ...node, probe: vi.fn(), hasOnStop: false, loader: undefined, stoppingSinceMs },
  );
  const request = (answerByMs?: number, parts: Partial<PendingRequest> = {}) => {
    const refuse = vi.fn();
    starting.add({ answerByMs, chain: [], isAwaited: yes, perform: no, refuse, ...parts } as PendingRequest);
    return refuse;
  };
  /** Each attempt reserves 8,000 bytes, and yields an object of the next size. Returns the number of attempts. */
  const obtain = (...sizes: number[]): number => {
    let attempts = 0;
    do starting.reserve(8_000);
    while (starting.mustRepeat((sizes[attempts++] ?? OBJECT_BYTES) - OBJECT_BYTES, 0));
    return attempts;
  };
  return { ...node, obtain, request, start: starting, starting };
}

describe("starting an object", () => {
  test("a wait for memory counts as too long after 1/16 of the first caller's timeout", () => {
    const { clock, request, start } = setUp();
    request(1_600);
    expect(start.isUrgent()).toBe(false);
    clock.advanceBy(100);
    request(1_700);
    expect(start.isOverdue()).toBe(false);
    clock.advanceBy(1);
    expect(start.isOverdue()).toBe(true);
  });

  test.each([
    ["500 ms of a long", 10_000, 9_500],
    ["quarter of a short", 400, 300],
  ])("a wait for memory becomes urgent in the last %s call timeout", (_time, answerByMs, calmMs) => {
    const { clock, request, start } = setUp();
    request(answerByMs);
    const flags = [0, calmMs, 1].map((afterMs) => {
      clock.advanceBy(afterMs);
      return start.isUrgent();
    });
    expect(flags).toEqual([false, false, true]);
  });

  test("an object type counts as slow to stop once one of its objects has been stopping for 100 ms", () => {
    const { clock, request, start } = setUp(0);
    request();
    clock.advanceBy(99);
    expect([start.isBehindOwnType(), start.isNewerThanStops()]).toEqual([false, false]);
    clock.advanceBy(1);
    request();
    expect([start.isBehindOwnType(), start.isNewerThanStops()]).toEqual([true, true]);
  });

  test("the queued calls of an object that an onStop hook needs all get the hook's priority", () => {
    const { request, start, starting } = setUp();
    request(undefined, { isAwaited: no });
    expect([start.isAwaited(), start.isForOnStop()]).toEqual([false, false]);
    request();
    start.markForOnStop();
    expect([start.isAwaited(), start.isForOnStop()]).toEqual([true, true]);
    expect([...starting.turns].map(({ isForOnStop }) => isForOnStop)).toEqual([true, true]);
  });

  test("each call that waits for a slow-starting object fails at its own deadline", () => {
    const { clock, memory, request, starting } = setUp();
    const [late, early] = [request(200), request(100)];
    clock.advanceBy(199);
    expect([early.mock.calls, late.mock.calls]).toEqual([[[[NOT_STARTED, expect.any(Error)]]], []]);
    starting.noRoom = memory.refusal;
    clock.advanceBy(1);
    expect(late.mock.calls).toEqual([[[expect.anything(), "objectBytes", LIMIT]]]);
  });

  test("an object with a slow state initializer loses its reserved memory when the first caller times out", () => {
    const { clock, memory, request, starting } = setUp();
    const reserved = (): number[] => [memory.takenBytes, memory.reservedForHooksBytes];
    for (const answerByMs of [100, 200]) request(answerByMs);
    starting.reserve(8_000);
    starting.awaitHook();
    clock.advanceBy(99);
    expect(reserved()).toEqual([8_000, 8_000]);
    clock.advanceBy(1);
    expect(reserved()).toEqual([OBJECT_BYTES, OBJECT_BYTES]);
    starting.end();
    expect([reserved(), clock.pending]).toEqual([[0, 0], 0]);
  });

  test("a node at its memory limit accepts a loaded state that is up to 1/8 larger than expected", () => {
    const { fillTo, obtain } = setUp();
    fillTo(LIMIT + 1);
    expect(obtain(9_000)).toBe(1);
  });

  test("a node at its memory limit retries a load once if the state is over 1/8 larger than expected", () => {
    const { fillTo, obtain, start } = setUp();
    fillTo(LIMIT + 1);
    expect([obtain(9_001, 50_000), start.expectedBytes()]).toEqual([2, 9_001]);
  });

  test("a node with free memory enlarges an object's reservation to fit a larger loaded state", () => {
    const { fillTo, obtain, starting } = setUp();
    fillTo(LIMIT);
    expect([obtain(50_000), starting.reservedBytes]).toEqual([1, 50_000]);
  });

  test("the object size estimate jumps up after a large load, and falls by 5% after a small one", () => {
    const loader = new Loader({} as never, {} as never);
    loader.addSample(1_000);
    loader.noteSize(10);
    expect(loader.expectedBytes).toBe(OBJECT_BYTES + 1_000);
    loader.addSample(10);
    expect(loader.expectedBytes).toBe(OBJECT_BYTES + 950);
    loader.noteSize(2_000);
    expect(loader.expectedBytes).toBe(OBJECT_BYTES + 2_000);
  });
});

describe("calls made by an object's onStop hook", () => {
  test("the hook counts as blocked while any of its calls is pending", async () => {
    const changes: boolean[] = [];
    const context = new OnStopContext((isWaiting) => changes.push(isWaiting));
    context.run(no);
    context.track(Promise.resolve());
    context.track(Promise.reject(new Error("Failed")));
    await Promise.resolve();
    context.track(new Promise(no));
    context.close();
    expect(changes).toEqual([true, false, true, false]);
  });

  test.each([
    ["keeps its priority for memory for just under 10 s", 9_999, true],
    ["loses its priority for memory after 10 s", 10_000, false],
  ])("the called handler %s", async (_claim, afterMs, keeps) => {
    const clock = new VirtualClock();
    const result = runForOnStop(clock, async () => {
      await Promise.resolve();
      return currentOnStopContext() !== undefined;
    });
    clock.advanceBy(afterMs);
    expect([await result, clock.pending]).toEqual([keeps, 0]);
  });
});
