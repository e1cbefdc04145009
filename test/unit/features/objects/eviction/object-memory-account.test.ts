import { describe, expect, test, vi } from "vitest";
import {
  answerWhenSaved,
  runWhenSaved,
} from "../../../../../src/features/objects/host/activation/after-save.ts";
import {
  MemoryAccount,
  OBJECT_BYTES,
} from "../../../../../src/features/objects/host/activation/memory-account.ts";
import { Snapshot } from "../../../../../src/features/objects/host/activation/snapshot.ts";
import { hookTurn, type Turn } from "../../../../../src/features/objects/turn.ts";
import { LimitExceededError } from "../../../../../src/kernel/errors/errors.ts";
import { Value } from "../../../../../src/kernel/values/value.ts";
import { fakeStart, LIMIT, no, setUpMemory, yes } from "./memory-fakes.ts";

/** The key "ab" counts two bytes per character. */
const FIXED_BYTES = OBJECT_BYTES + 4;

const encode = (text: string): Value => Value.encode(text, { name: "stateBytes", bytes: LIMIT }, "state");
const turnOf = (parts: Partial<Turn> = {}): Turn => hookTurn("add", { run: no, fail: no, ...parts });

function setUp({ isStored = true, hasOnStop = true } = {}) {
  const node = setUpMemory();
  const owner = {
    waitingReads: undefined as { size: number } | undefined,
    state: { isChanged: false, isUntouched: true, wasViewed: false },
    hasEntries: false,
    usedAtMs: -60_000,
    evict: vi.fn(no),
    resume: vi.fn(),
  };
  const host = {
    cluster: node,
    definition: { onStop: hasOnStop ? no : undefined },
    store: isStored ? {} : undefined,
  };
  const account = new MemoryAccount(host as never, owner, { type: "cart", key: "ab", shard: 0 });
  const totals = (): Record<string, number> => {
    const { stoppingBytes: stopping, storelessBytes: storeless, unsavedBytes: unsaved, used } = node.memory;
    return { used, unsaved, stopping, storeless, evictable: node.budget.evictableBytes() };
  };
  return { ...node, account, owner, totals };
}

const NOTHING = { used: 0, unsaved: 0, stopping: 0, storeless: 0, evictable: 0 };

describe("memory accounting", () => {
  test("an object's memory use includes its key, state, unsaved states and unsent replies", () => {
    const { account, totals } = setUp();
    account.addBacklog(1);
    account.resize(100, 20);
    expect(totals()).toEqual({
      ...NOTHING,
      used: FIXED_BYTES + 121,
      evictable: FIXED_BYTES + 121,
      unsaved: 21,
    });
    account.releaseBacklog(1);
    account.resize(50, 0);
    expect(totals()).toEqual({ ...NOTHING, used: FIXED_BYTES + 50, evictable: FIXED_BYTES + 50 });
  });

  test("a stopping object's memory is counted once, and is no longer evictable", () => {
    const { account, totals } = setUp();
    account.resize(100, 0);
    account.markStopping();
    account.markStopping();
    account.markUsed();
    account.resize(200, 0);
    expect(totals()).toEqual({ ...NOTHING, used: FIXED_BYTES + 200, stopping: FIXED_BYTES + 200 });
  });

  test.each([
    ["a persistent object", "it stops gracefully", true, true],
    ["a persistent object", "it ends abruptly", true, false],
    ["an in-memory object", "it stops gracefully", false, true],
  ])("%s holds no memory after %s", (_kind, _end, isStored, stopsFirst) => {
    const { account, totals } = setUp({ isStored });
    account.addBacklog(1);
    account.resize(100, 20);
    if (stopsFirst) account.markStopping();
    account.close();
    account.releaseBacklog(1);
    expect([totals(), account.list]).toEqual([NOTHING, undefined]);
  });

  test("an object that has stopped is not resumed or evicted when memory use changes", () => {
    const { account, clock, fillTo, memory, owner, wait } = setUp();
    account.resize(2 * LIMIT, 1);
    memory.markStarted(account, fakeStart("ab", { isForOnStop: yes }));
    expect(account.mayRun(turnOf())).toBe(false);
    account.close();
    fillTo(2 * LIMIT);
    wait();
    clock.advanceBy(100);
    expect([owner.resume.mock.calls, owner.evict.mock.calls]).toEqual([[], []]);
  });

  test("an object pauses its calls while its unsent replies exceed 1/16 of the memory limit", () => {
    const { account, owner } = setUp();
    account.addBacklog(LIMIT / 16);
    expect(account.mayRun(turnOf())).toBe(true);
    account.addBacklog(1);
    expect([account.mayRun(turnOf()), account.isPaused]).toEqual([false, true]);
    account.releaseBacklog(LIMIT / 16 + 1);
    expect([account.isPaused, owner.resume.mock.calls.length]).toEqual([false, 1]);
  });

  test("when unsaved changes fill the memory, only calls made by onStop hooks may run", () => {
    const { account, clock, owner } = setUp();
    account.resize(0, LIMIT);
    expect([account.mayRun(turnOf({ isForOnStop: true })), account.mayRun(turnOf())]).toEqual([true, false]);
    account.resize(0, 0);
    clock.advanceBy(0);
    expect(owner.resume).toHaveBeenCalledTimes(1);
  });

  test("freeing memory does not resume a call that is waiting for a slow store", () => {
    const { account, fillTo, owner } = setUp();
    expect(account.mayRun(turnOf({ isHeld: true }))).toBe(false);
    fillTo(0);
    expect(owner.resume).not.toHaveBeenCalled();
    account.resume();
    expect(owner.resume).toHaveBeenCalledTimes(1);
  });

  test("an object that awaits a call counts as a blocked shutdown only if it is stopping", () => {
    const { account, memory } = setUp();
    const waitingAfter = (isWaiting: boolean): number => {
      account.markWaiting(isWaiting);
      return memory.starts.waitingStops.size;
    };
    expect(waitingAfter(true)).toBe(0);
    account.markStopping();
    expect([waitingAfter(true), waitingAfter(false)]).toEqual([1, 0]);
  });

  test.each([
    ["expects a persistent object's onStop hook to run soon, as the object may be evicted", {}, true],
    ["does not expect an in-memory object's onStop hook to run soon", { isStored: false }, false],
    ["expects no onStop call from an object that lacks the hook", { hasOnStop: false }, false],
  ])("a node at its memory limit %s", (_claim, options, expects) => {
    const { account, memory } = setUp(options);
    expect(account.mayRunOnStopSoon).toBe(false);
    memory.add(LIMIT);
    expect(account.mayRunOnStopSoon).toBe(expects);
    account.close();
    expect(account.mayRunOnStopSoon).toBe(false);
  });

  test.each([
    ["persistent", true],
    ["in-memory", false],
  ])("an unchanged %s object becomes evictable once the last client stops watching it", (_kind, isStored) => {
    const { account, memory, owner } = setUp({ isStored });
    const countAfter = (changes: Partial<typeof owner>): number => {
      Object.assign(owner, changes);
      account.markUsed();
      return memory.viewed.countOf("cart");
    };
    const state = { ...owner.state, isUntouched: false };
    expect([countAfter({}), countAfter({ waitingReads: { size: 0 } })]).toEqual([0, 1]);
    expect(countAfter({ waitingReads: { size: 1 } })).toBe(0);
    expect(countAfter({ waitingReads: { size: 0 }, hasEntries: true })).toBe(0);
    expect(countAfter({ hasEntries: false, state })).toBe(isStored ? 1 : 0);
    expect(countAfter({ state: { ...state, isChanged: true } })).toBe(0);
  });

  test("an in-memory object's state cannot grow while its node is at the memory limit", () => {
    const { account } = setUp({ isStored: false });
    expect(account.admitsFirstCall()).toBe(true);
    account.resize(LIMIT, 1);
    expect([account.admitsFirstCall(), account.mayRun(turnOf())]).toEqual([true, true]);
    account.checkGrowth(0);
    expect(() => account.checkGrowth(1)).toThrow(LimitExceededError);
  });

  test("an evicted in-memory object's memory counts as being freed until the object has stopped", () => {
    const { account, memory, owner } = setUp({ isStored: false });
    account.resize(0, 0);
    expect([account.evict(), memory.viewed.stopping.bytes]).toEqual([false, 0]);
    owner.evict.mockReturnValue(true);
    account.evict();
    account.markStopping();
    expect([memory.viewed.stopping.bytes, memory.stoppingBytes]).toEqual([FIXED_BYTES, 0]);
    account.close();
    expect(memory.viewed.stopping.bytes).toBe(0);
  });
});

describe("waiting for an object's save", () => {
  function setUpSaving() {
    const { account, memory } = setUp();
    const waiting: (() => void)[] = [];
    const tasks: (() => void)[] = [];
    const saver = {
      isSaved: false,
      whenSaved: (run: () => void) => (saver.isSaved ? run() : waiting.push(run)),
    };
    const warn = vi.fn();
    const runQueue = { runTask: (task: () => void) => tasks.push(task) };
    const runUnqueued = (_name: string, run: () => unknown): unknown => run();
    const owner = { account, saver, runQueue, runUnqueued, warn, deferredEffects: 0 } as never;
    const events: unknown[] = [];
    const reply = (text: string): void =>
      answerWhenSaved(owner, turnOf({ answer: (value) => events.push(value.get()) }), encode(text));
    const runAfter = (...effects: ((state: string) => unknown)[]): void =>
      runWhenSaved(owner, effects, new Snapshot(encode("x".repeat(10_000)).ownedCopy().bytes), undefined);
    const save = (): void => {
      saver.isSaved = true;
      for (const run of waiting.splice(0)) run();
    };
    const runTasks = (): void => {
      for (const task of tasks.splice(0)) task();
    };
    return { runAfter, events, memory, reply, runTasks, save, warn };
  }

  test("a reply is sent only after earlier after-save callbacks have run", () => {
    const { runAfter, events, reply, runTasks, save } = setUpSaving();
    runAfter(() => events.push("callback"));
    reply("before the save");
    save();
    reply("after the save");
    expect(events).toEqual([]);
    runTasks();
    reply("later");
    expect(events).toEqual(["callback", "before the save", "after the save", "later"]);
  });

  test("a waiting reply counts against the memory limit until it is sent", () => {
    const { memory, reply, save } = setUpSaving();
    reply("x".repeat(10_000));
    expect(memory.unsavedBytes).toBeGreaterThan(11_000);
    save();
    expect(memory.used).toBe(0);
  });

  test("a pending after-save callback keeps the state in memory only if it takes a state parameter", () => {
    const { runAfter, events, memory, runTasks, save, warn } = setUpSaving();
    runAfter(() => undefined);
    expect(memory.unsavedBytes).toBe(256);
    runAfter(
      () => JSON.parse("{"),
      (state) => events.push(state.length),
    );
    expect(memory.unsavedBytes).toBeGreaterThan(10_000);
    save();
    runTasks();
    expect([events, warn.mock.calls.length, memory.used]).toEqual([[10_000], 1, 0]);
  });
});
