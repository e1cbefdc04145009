import { expect, test, vi } from "vitest";
import {
  nextTurn,
  refusalOf,
  timeoutRefusal,
} from "../../../../../../src/features/objects/host/activation/turn-backlog.ts";
import { WaitingReads } from "../../../../../../src/features/objects/host/activation/waiting-reads.ts";
import {
  FULL,
  NOT_OWNER,
  WATCHED,
  type WatchRequest,
} from "../../../../../../src/features/objects/messages.ts";
import type { Turn } from "../../../../../../src/features/objects/turn.ts";
import { SWEEP_MS } from "../../../../../../src/runtime/processes/mailbox.ts";
import { activate, callOf, hang, recordOf, setTo } from "./activation-fakes.ts";

const CONFIRM: WatchRequest = ["confirm", undefined, 0, true];
const TOO_LATE = { refusal: [FULL, "timeoutMs", 5_000] };

async function setUpWatches(isNew = false) {
  const stage = await activate({}, isNew ? undefined : recordOf(1));
  const reads = new WaitingReads(stage.cluster.core as never, stage.activation);
  stage.activation.waitingReads = reads;
  const ask = (request: WatchRequest): unknown[] => {
    const replies: unknown[] = [];
    reads.add({ readSoon: () => replies.push("read"), refuse: (reply) => replies.push(reply) }, request);
    return replies;
  };
  return { ...stage, ask, reads };
}

test("requests to confirm an object's owner are batched into one save every 500 ms", async () => {
  const { ask, pass, queued, reads, reply, written } = await setUpWatches();
  for (const seq of [1, 2]) {
    const first = ask(CONFIRM);
    await pass(499);
    const second = ask(CONFIRM);
    expect([ask(CONFIRM), reads.size, queued]).toEqual([[[FULL, "mailbox", 2]], 2, []]);
    await pass(1);
    expect([first, reads.size]).toEqual([[], 0]);
    await reply();
    expect([first, second]).toEqual(Array(2).fill([[WATCHED, [reads.version[0], seq, 5n], undefined, true]]));
  }
  expect(written).toEqual([1, 1]);
});

test("a node proves that it owns a new object by saving the initial state", async () => {
  const { ask, pass, reply, written } = await setUpWatches(true);
  ask(CONFIRM);
  await pass(500);
  await reply();
  expect(written).toEqual([0]);
});

test.each(["loses the shard", "has stopped saving", "stops", "has its save refused"])(
  "a request to confirm an object's owner is redirected if that node %s",
  async (event) => {
    const { activation, ask, host, pass, queued, reads, reply } = await setUpWatches();
    const replies = ask(CONFIRM);
    if (event === "loses the shard") host.ownership.owns = () => false;
    if (event === "has stopped saving") activation.saver.abandon(false);
    if (event === "stops") reads.close();
    await pass(500);
    if (event === "has its save refused") await reply({ answer: "superseded" });
    expect([replies, queued, reads.size]).toEqual([[[NOT_OWNER, 7]], [], 0]);
  },
);

test("a watch request waits for the next saved change, but is answered at once if the watcher is behind", async () => {
  const { ask, call, reads, reply } = await setUpWatches();
  const before = reads.version;
  const waiting = ask(["1", before, 10_000]);
  call(setTo(2));
  expect(waiting).toEqual([]);
  await reply();
  expect([waiting, ask(["1", before, 10_000]), reads.size]).toEqual([["read"], ["read"], 0]);
});

test("a waiting watch request is redirected when its object is abandoned", async () => {
  const { activation, ask, reads } = await setUpWatches();
  const waiting = ask(["1", reads.version, 100]);
  activation.abandon();
  expect(waiting).toEqual([[NOT_OWNER, 7]]);
});

async function setUpBusy() {
  const stage = await activate({}, recordOf(1));
  Object.assign(stage.cluster.core, { memory: { mailbox: { bytes: Number.POSITIVE_INFINITY } } });
  const cluster = stage.cluster as never;
  stage.call(hang);
  const enqueue = (parts: Partial<Turn> = {}) => {
    const { replies, turn } = callOf(hang, parts);
    const refusal = refusalOf(turn, stage.activation, cluster);
    if (refusal === undefined) stage.activation.add(turn);
    else turn.refuse(refusal);
    return { replies, giveUp: () => Object.assign(turn, { isAwaited: () => false }), turn };
  };
  return { ...stage, enqueue, next: () => nextTurn(stage.activation, cluster) };
}

test("a full mailbox makes room by refusing calls whose callers have given up", async () => {
  const { activation, cluster, enqueue } = await setUpBusy();
  const [first, second] = [enqueue(), enqueue()];
  expect(enqueue().replies).toEqual([{ refusal: [FULL, "mailbox", 2] }]);
  first.giveUp();
  const third = enqueue();
  expect([first.replies, third.replies, [...activation.turns]]).toEqual([
    [TOO_LATE],
    [],
    [second.turn, third.turn],
  ]);
  expect(cluster.core.runQueue.skipped.mock.calls).toEqual([[first.turn.caller]]);
});

test("a busy object drops abandoned calls from its mailbox, but keeps its hooks", async () => {
  const { activation, enqueue, pass } = await setUpBusy();
  const [call, hook] = [enqueue(), enqueue({ caller: undefined })];
  await pass(3 * SWEEP_MS);
  call.giveUp();
  hook.giveUp();
  await pass(SWEEP_MS);
  expect([call.replies, [...activation.turns], activation.backlog]).toEqual([
    [TOO_LATE],
    [hook.turn],
    undefined,
  ]);
});

test.each(["its caller has given up", "the node is too busy"])(
  "a call that reaches the front of the mailbox is refused if %s",
  async (why) => {
    const { cluster, enqueue, next } = await setUpBusy();
    const call = enqueue();
    if (why === "the node is too busy") cluster.core.runQueue.mayBegin = () => false;
    else call.giveUp();
    expect([next(), call.replies, cluster.core.runQueue.skipped.mock.calls.length]).toEqual([
      undefined,
      [TOO_LATE],
      1,
    ]);
  },
);

test("a queued hook that is no longer needed is skipped without a reply", async () => {
  const { enqueue, next } = await setUpBusy();
  const refuse = vi.fn();
  enqueue({ caller: undefined, refuse }).giveUp();
  expect([next(), refuse.mock.calls]).toEqual([undefined, []]);
});

test("the error for a call that cannot be answered in time rounds its timeout up to whole milliseconds", () => {
  expect(timeoutRefusal({ caller: { timeoutMs: 1.2 } as never })).toEqual([FULL, "timeoutMs", 2]);
});
