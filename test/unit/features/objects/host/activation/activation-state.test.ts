import { inspect } from "node:util";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { failureOf } from "../../../../../../src/features/objects/host/activation/answers.ts";
import { callerFor } from "../../../../../../src/features/objects/host/activation/outgoing-calls.ts";
import { asViewed } from "../../../../../../src/features/objects/host/activation/record.ts";
import type { Self } from "../../../../../../src/features/objects/types.ts";
import { LimitExceededError } from "../../../../../../src/kernel/errors/errors.ts";
import { activate, hang, microtasks, recordOf, setTo } from "./activation-fakes.ts";

const FAILURE = failureOf("failed", new Error("no"), false);
const forget = (self: Self<unknown>) => self.end({ forget: true });

test("saving a failed call's error for retries leaves the object's state and alarm unchanged", async () => {
  const { activation, reply, written } = await activate({}, recordOf(1, 1e15));
  const { saver, state } = activation;
  state.failedIds = ["earlier"];
  state.saveFailure(FAILURE);
  await reply();
  expect([written, saver.saved?.alarmMs, state.isUntouched]).toEqual([[1], 1e15, false]);
  expect([state.answerTo("failed", undefined)?.[2], state.answerTo("earlier", undefined)]).toEqual([
    true,
    undefined,
  ]);
});

test("a new object whose only call failed is deleted when it stops", async () => {
  const { activation, reply, written } = await activate();
  activation.state.saveFailure(FAILURE);
  await reply();
  await activation.state.deleteIfUnused("a");
  await reply();
  expect([written, activation.state.isDeleted]).toEqual([[0, "deleted"], false]);
});

test("a failed call's error is not saved for retries if the object's state is invalid or deleted", async () => {
  const invalid = await activate({ schema: z.string() }, recordOf(1));
  const deleted = await activate({}, recordOf(1));
  deleted.call(forget);
  await deleted.reply();
  for (const { activation, queued } of [invalid, deleted]) {
    activation.state.saveFailure(FAILURE);
    expect(queued).toEqual([]);
  }
});

test("a node at its memory limit does not save a failed call's error for retries, and keeps the state", async () => {
  const { activation, cluster } = await activate({}, recordOf(1), false);
  vi.spyOn(cluster.memory, "checkGrowth").mockImplementation(() => {
    throw new LimitExceededError("objectBytes", 1, "Full");
  });
  activation.state.saveFailure(FAILURE);
  expect([activation.state.answerTo("failed", undefined), activation.state.forReads()]).toEqual([
    undefined,
    1,
  ]);
});

test("a retry of a client's failed call cannot run after that client's later call", async () => {
  const { activation, call, reply } = await activate({}, recordOf(1));
  const { state } = activation;
  call(setTo(2), { id: "known" });
  call(() => void Object.assign(state, { failedIds: ["known", "lost"], argumentsDigest: 9 }), { id: "next" });
  call(setTo(3), { id: "last" });
  await reply();
  expect([call(setTo(4), { id: "lost" }), call(setTo(5), { id: "known" })]).toEqual([
    [{ outcome: "unknown", isFinal: true }],
    [2],
  ]);
  expect([state.answerTo("next", 0)?.[5], state.answerTo("last", 0)?.[5], state.failedIds]).toEqual([
    9,
    undefined,
    undefined,
  ]);
});

test("a read sees the last saved state while later changes wait for their save", async () => {
  const { activation, call, reply } = await activate({}, recordOf(1));
  call(setTo(2));
  expect(activation.state.forReads()).toBe(1);
  await reply(undefined, () => call(setTo(3)));
  expect(activation.state.forReads()).toBe(2);
  await reply();
  expect(activation.state.forReads()).toBe(3);
});

test("reads of an invalid state fail until its repair is saved", async () => {
  const { activation, call, reply } = await activate({ schema: z.string() }, recordOf(1));
  call(setTo("repaired"));
  expect(() => activation.state.forReads()).toThrow("does not fit its schema");
  await reply();
  expect(activation.state.forReads()).toBe("repaired");
});

test.each<[string, () => unknown, unknown[]]>([
  ["is deleted as unused if state() still returns the same value", () => 0, [0, "deleted"]],
  ["is kept if state() now returns another value", () => 1, [0]],
  ["is kept if state() now throws", () => Promise.reject(new Error("no")), [0]],
])("an initial state that was only read %s", async (_label, state, expected) => {
  const { activation, host, queued, reply, written } = await activate();
  activation.state.ensureSavedForRead();
  expect(activation.state.readsUnsaved).toBe(true);
  await reply();
  activation.state.ensureSavedForRead();
  expect([activation.state.readsUnsaved, queued]).toEqual([false, []]);
  host.definition.state = state;
  await activation.state.deleteIfUnused("a");
  if (queued.length > 0) await reply();
  expect(written).toEqual(expected);
});

test("an initial state that a call has used is kept, even if it is unchanged", async () => {
  const { activation, call, queued, reply } = await activate();
  activation.state.ensureSavedForRead();
  await reply();
  const deletion = activation.state.deleteIfUnused("a");
  expect(call((self) => self.state)).toEqual([0]);
  await deletion;
  expect([queued, activation.state.isUntouched, activation.state.isChanged]).toEqual([[], false, false]);
});

test("a stored state is not deleted as unused after a read fills in a schema default", async () => {
  const { activation, reply } = await activate(
    { state: () => ({}), schema: z.object({ n: z.number().default(0) }) },
    recordOf({}),
  );
  activation.state.ensureSavedForRead();
  await reply();
  expect(activation.state.deleteIfUnused("a")).toBeUndefined();
});

test("a moved object that was only ever watched counts as unused until a call changes it", async () => {
  const { activation, call } = await activate({}, asViewed(recordOf(0)), false);
  expect([activation.state.wasViewed, activation.state.isUntouched]).toEqual([true, true]);
  call(setTo(1));
  expect(activation.state.isUntouched).toBe(false);
});

test("a state is deleted once, and after-save callbacks get its last value", async () => {
  const { activation, call, queued, reply, written } = await activate({}, recordOf(1));
  const seen: unknown[] = [];
  call((self) => {
    self.state = 2;
    forget(self);
    self.end();
    self.after((state) => seen.push(state));
  });
  expect(activation.state.isDeleted).toBe(false);
  await reply();
  activation.state.forget();
  expect([written, seen, queued, activation.state.isDeleted]).toEqual([["deleted"], [2], [], true]);
});

test("an object's previous state and pending replies stop counting toward memory use once its save completes", async () => {
  const { activation, call, cluster, reply } = await activate({}, recordOf("a".repeat(500)));
  const before = cluster.memory.used;
  const awaitSave = vi.fn();
  call(
    (self) => {
      self.state = "b".repeat(500);
      self.after(() => undefined);
      self.after(() => undefined);
    },
    { awaitSave },
  );
  expect(cluster.memory.used - before).toBeGreaterThan(2 * 500 + 1_024 + 2 * 256);
  await reply();
  expect([cluster.memory.used, cluster.memory.unsavedBytes, awaitSave.mock.calls.length]).toEqual([
    before,
    0,
    1,
  ]);
  activation.abandon();
  expect(cluster.memory.used).toBe(0);
});

test("an after-save callback that has a default or rest parameter gets the state", async () => {
  const { call } = await activate({}, recordOf(1), false);
  const seen: unknown[] = [];
  call((self) => {
    self.after(() => undefined);
    self.after((...args) => seen.push(...args));
  });
  call((self) => self.after((state = 9) => seen.push(state)));
  expect(seen).toEqual([1, 1]);
});

test("replies wait until earlier after-save callbacks have run", async () => {
  const { activation, call, cluster, reply } = await activate({}, recordOf(1));
  const tasks: (() => void)[] = [];
  cluster.core.runQueue.runTask = (run) => tasks.push(run);
  const first = call((self) => {
    self.state = 2;
    self.after(() => first.push("effect"));
    return "reply";
  });
  await reply();
  const second = call(() => "second");
  expect([first, second]).toEqual([[], []]);
  for (const run of tasks) run();
  expect([first, second, activation.deferredEffects]).toEqual([["effect", "reply"], ["second"], 0]);
});

test("a call made from an object's timer does not save a running method's unfinished state", async () => {
  const { activation, call, host, queued } = await activate();
  call((self) => hang().then(self.state as never));
  await callerFor(activation, host as never, undefined).ready();
  expect(queued).toEqual([]);
  void callerFor(activation, host as never, activation.turn).ready();
  expect(queued).toHaveLength(1);
});

test("an object's context prints its type and key, but not its state", async () => {
  const { call } = await activate({}, recordOf("secret"));
  const replies = call((self) => inspect(self));
  await microtasks();
  expect(replies).toEqual([expect.stringMatching(/^Self \{ type: 'cart', key: 'a' \}$/)]);
});
