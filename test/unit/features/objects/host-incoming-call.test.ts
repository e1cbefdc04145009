import { expect, test, vi } from "vitest";
import { IncomingCall } from "../../../../src/features/objects/host/incoming-call.ts";
import { TypeObserver } from "../../../../src/features/objects/host/type-observer.ts";
import {
  CALL,
  CYCLE,
  FULL,
  type HostReply,
  MOVED,
  NO_METHOD,
  NOT_OWNER,
  NOT_STARTED,
  PARTLY_SAVED,
  RETURNED,
  VALUE,
} from "../../../../src/features/objects/messages.ts";
import { ObjectMetrics } from "../../../../src/features/objects/metrics.ts";
import { hookTurn, type Turn } from "../../../../src/features/objects/turn.ts";
import { Value } from "../../../../src/kernel/value.ts";
import { MessageContext } from "../../../../src/runtime/handler-context.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

const ID = { type: "t", key: "a", shard: 7 };
const PARENT = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`;
const ERROR = Object.assign(new Error("no"), { code: "MINE" });
const encode = (value: unknown) => Value.encode(value, { name: "test", bytes: 1_000 }, "value");
const ARGS = encode([5]).bytes;

interface Parts {
  readonly id?: string;
  readonly args?: Uint8Array;
  readonly watch?: unknown;
  readonly sequence?: unknown;
}

function setUp() {
  const clock = new VirtualClock();
  const world = { isAbandoned: false, isSaved: true, mayBegin: true, remembered: undefined as unknown };
  const events: string[] = [];
  const note = (event: string) => () => void events.push(event);
  const span = {
    enter: (run: () => unknown) => run(),
    child: vi.fn((): unknown => span),
    end: note("end"),
    fail: (error?: typeof ERROR, code = error?.code) => void events.push(`fail ${code}`),
  };
  const later: (() => void)[] = [];
  const runQueue = {
    tryTake: () => false,
    addOnce: (run: () => void) => later.push(run),
    mayBegin: () => world.mayBegin,
    skipped: note("skipped"),
  };
  const cluster = {
    ...{ clock, runQueue, metrics: new ObjectMetrics(), mailbox: 10, onShed: note("shed") },
    ...{ tracer: { start: () => span }, logger: { warn: vi.fn() } },
  };
  const metrics = cluster.metrics.of("t", undefined);
  const definition = {
    calls: { add: () => 1 },
    reads: { get: (state: number, more: number) => state + more },
    onStart: note("onStart"),
    onAlarm: note("onAlarm"),
  };
  const observer = new TypeObserver(cluster as never, { type: "t", definition }, () => [
    {},
    { span } as never,
  ]);
  const whenSaved = (saved: () => void, unsaved: (outcome: string) => void) =>
    world.isSaved ? saved() : unsaved("unknown");
  const state = {
    isDeleted: false,
    readsUnsaved: false,
    forReads: () => 1,
    ensureSavedForRead: note("save"),
    saveFailure: note("failure saved"),
    answerTo: () => [0, 0, 0, 0, 0, world.remembered],
  };
  const activation = {
    ...{ id: ID, isCurrent: true, isQuiet: true, usedAtMs: 0, observer, state, add: vi.fn() },
    saver: { waiting: 0, turn: 9n, whenSaved },
    runUnqueued: (_name: string, run: () => unknown) => run(),
  };
  const requestOf = (method: string, { args = ARGS, id, sequence, watch }: Parts = {}) =>
    [
      CALL,
      "a",
      method,
      args,
      id,
      [],
      undefined,
      undefined,
      undefined,
      watch,
      PARENT,
      false,
      sequence,
    ] as never;
  const receive = (method: string, parts?: Parts): IncomingCall => {
    const reply = { expiresAtMs: 1_000, timeoutMs: 1_000, isAbandoned: () => world.isAbandoned };
    const process = { nowMs: () => 0, discard: note("discard") };
    const context = new MessageContext(process as never, { reply } as never, undefined, 0);
    return new IncomingCall(
      { cluster, definition, observer } as never,
      requestOf(method, parts),
      context,
      "t",
      note("sent back"),
    );
  };
  const perform = (method: string, parts?: Parts): IncomingCall => {
    const call = receive(method, parts);
    call.perform(activation as never);
    return call;
  };
  return {
    activation,
    clock,
    cluster,
    events,
    later,
    metrics,
    observer,
    perform,
    receive,
    requestOf,
    span,
    world,
  };
}

/** Resolves with the reply, unwrapped from its envelope, or with the call's error. */
const replyOf = (call: IncomingCall): Promise<unknown> =>
  call.answered.then(
    (reply) => (Array.isArray(reply) ? reply : Object.values(reply)[0]),
    (error) => error,
  );

test.each<[string, HostReply, string[], object | undefined, object]>([
  ["another owner", [NOT_OWNER, 7], ["sent back", "end"], undefined, {}],
  ["a failed start", [NOT_STARTED, ERROR], ["fail MINE", "end"], { MINE: 1 }, {}],
  [
    "a full mailbox",
    [FULL, "mailbox", 1],
    ["fail LIMIT_EXCEEDED", "end"],
    { LIMIT_EXCEEDED: 1 },
    { mailbox: 1 },
  ],
  [
    "lack of time",
    [FULL, "timeoutMs", 1],
    ["shed", "fail LIMIT_EXCEEDED", "end"],
    { LIMIT_EXCEEDED: 1 },
    { timeoutMs: 1 },
  ],
  ["a cycle", [CYCLE, []], ["fail CALL_CIRCLE", "end"], { CALL_CIRCLE: 1 }, {}],
])(
  "a call that is refused for %s is traced, and counted at most once",
  async (_, refusal, trace, failures, refusals) => {
    const { events, metrics, receive } = setUp();
    const call = receive("add");
    expect([call.isWaiting, metrics.mailboxBytes, call.answerByMs]).toEqual([true, ARGS.length, 800]);
    call.refuse(refusal);
    expect([await replyOf(call), events, call.isWaiting]).toEqual([refusal, trace, false]);
    call.refuse([FULL, "other", 1]);
    call.reportUnsaved("unknown");
    const { mailboxBytes, methods, refusals: counted } = metrics.snapshot();
    expect([mailboxBytes, methods["add"]?.calls, methods["add"]?.failures, counted]).toEqual([
      0,
      failures && 1,
      failures,
      refusals,
    ]);
  },
);

test("a refused watch counts as no call, and takes no mailbox bytes", () => {
  const { metrics, receive } = setUp();
  for (const refusal of [
    [NOT_STARTED, ERROR],
    [FULL, "mailbox", 1],
  ] as const)
    receive("get", { watch: ["w"] }).refuse(refusal);
  const { mailboxBytes, methods, refusals } = metrics.snapshot();
  expect([mailboxBytes, methods, refusals]).toEqual([0, {}, { mailbox: 1 }]);
});

test.each([
  [undefined, []],
  ["job", [9n]],
])(
  "a finished object call frees its arguments, and its reply has ownership details only if the call has an id (id: %s)",
  async (id, turn) => {
    const { events, metrics, perform } = setUp();
    const call = perform("add", id === undefined ? {} : { id });
    expect([call.run({} as never), metrics.mailboxBytes, metrics.snapshot().queueWait.count]).toEqual([
      1, 0, 1,
    ]);
    call.awaitSave();
    call.answer(encode(1));
    expect([await replyOf(call), call.bytes, metrics.mailboxBytes]).toEqual([
      [RETURNED, expect.any(Uint8Array), ...turn],
      0,
      0,
    ]);
    expect([events, metrics.method("add").calls.value]).toEqual([["discard", "end"], 1]);
  },
);

test.each<[string, boolean, boolean, unknown, string]>([
  ["its error", false, true, ERROR, "MINE"],
  ["a partial save", true, true, [PARTLY_SAVED, ERROR], "MINE"],
  ["no change if earlier changes are lost", false, false, [MOVED, "unsaved", undefined], "OBJECT_MOVED"],
  ["an unknown outcome if its own save is lost", true, false, [MOVED, "unknown", undefined], "OBJECT_MOVED"],
])("a call that throws reports %s", async (_, hasSaved, isSaved, reply, code) => {
  const { events, metrics, perform, world } = setUp();
  world.isSaved = isSaved;
  const call = perform("add");
  call.fail(ERROR, hasSaved);
  expect([await replyOf(call), events, metrics.method("add").failures.snapshot()]).toEqual([
    reply,
    [`fail ${code}`],
    { [code]: 1 },
  ]);
});

test.each<[Parts, boolean, boolean]>([
  [{ id: "job", sequence: ["s", []] }, true, true],
  [{ id: "job", sequence: ["s", []] }, false, false],
  [{ id: "job" }, true, false],
  [{ sequence: ["s", []] }, true, false],
])(
  "an error is saved only for a sequence's call with an id that ran (%j, ran: %s)",
  async (parts, hasRun, isSaved) => {
    const { events, perform } = setUp();
    const call = perform("add", parts);
    if (hasRun) call.run({} as never);
    call.fail(ERROR, false);
    expect([await replyOf(call), events.includes("failure saved")]).toEqual([ERROR, isSaved]);
  },
);

test("withdrawing a sequence's call refuses only that call, for good", async () => {
  const { receive } = setUp();
  const call = receive("add", { sequence: ["two", []] });
  const others = [
    hookTurn("onAlarm", { run: vi.fn(), fail: vi.fn() }),
    receive("add", { sequence: ["one", []] }),
    receive("add"),
  ];
  const queue = others.toSpliced(2, 0, call);
  for (const name of ["unknown", "two"]) IncomingCall.withdraw(queue, name);
  expect([await replyOf(call), queue.map((turn) => others.indexOf(turn))]).toEqual([
    [MOVED, "none", true],
    [0, 1, 2],
  ]);
});

test.each<[string, Parts, number]>([
  ["is logged if its arguments differ", {}, 1],
  ["is logged if its arguments are malformed", { args: encode("text").bytes }, 1],
  ["is not logged for a sequence", { sequence: ["s", []] }, 0],
])("a call that repeats an id %s", (_, parts, warnings) => {
  const { cluster, perform, world } = setUp();
  world.remembered = 1;
  const call = perform("add", { id: "job", ...parts });
  call.awaitSave();
  call.answer(encode(1));
  expect(cluster.logger.warn.mock.calls.map(([details]) => details)).toEqual(
    Array(warnings).fill({ object: "t", key: "a", method: "add" }),
  );
});

const LATE = [FULL, "timeoutMs", 1_000];
const READS_UNSAVED = { readsUnsaved: true };
const raise = (): never => {
  throw ERROR;
};

test.each<[string, { world?: object; object?: object; state?: object }, unknown, string[]]>([
  ["is answered", {}, [VALUE, 6], ["end"]],
  [
    "is dropped if its caller gave up",
    { world: { isAbandoned: true } },
    LATE,
    ["skipped", "fail LIMIT_EXCEEDED", "end"],
  ],
  [
    "is refused if it would be late",
    { world: { mayBegin: false } },
    LATE,
    ["shed", "fail LIMIT_EXCEEDED", "end"],
  ],
  [
    "is sent back if the object stopped",
    { object: { isCurrent: false } },
    [NOT_OWNER, 7],
    ["sent back", "end"],
  ],
  [
    "is sent back if the state was deleted",
    { state: { isDeleted: true } },
    [NOT_OWNER, 7],
    ["sent back", "end"],
  ],
  ["saves a new state first", { state: READS_UNSAVED }, [VALUE, 6], ["save", "end"]],
  [
    "is sent back if that save is lost",
    { state: READS_UNSAVED, world: { isSaved: false } },
    [NOT_OWNER, 7],
    ["save", "sent back", "end"],
  ],
  ["fails with its error", { state: { forReads: raise } }, ERROR, ["fail MINE"]],
])("a read that waits on a busy node %s", async (_, changes, reply, trace) => {
  const { activation, events, later, metrics, perform, world } = setUp();
  const call = perform("get");
  Object.assign(world, changes.world);
  Object.assign(activation, changes.object);
  Object.assign(activation.state, changes.state);
  for (const run of later) run();
  expect([await replyOf(call), events, metrics.mailboxBytes]).toEqual([reply, trace, 0]);
});

test("a read of a deleted state is queued for the object's next start", () => {
  const { activation, later, perform } = setUp();
  activation.state.isDeleted = true;
  perform("get");
  expect([activation.add.mock.calls.length, later]).toEqual([1, []]);
});

test.each<[string, (turn: Turn) => void, string[], object]>([
  ["returns", (turn) => turn.answer(encode(1)), ["end", "answer"], {}],
  ["throws", (turn) => turn.fail(ERROR, true), ["fail MINE", "end", "fail true"], { MINE: 1 }],
  [
    "is not saved",
    (turn) => turn.reportUnsaved("unknown", true),
    ["fail OBJECT_MOVED", "end", "unknown true"],
    { OBJECT_MOVED: 1 },
  ],
])("a hook that %s is counted, and traced if it is onStart", (_, finish, trace, failures) => {
  for (const name of ["onStart", "onAlarm"]) {
    const { events, metrics, observer } = setUp();
    const parts: Pick<Turn, "answer" | "fail" | "reportUnsaved" | "run"> = {
      run: vi.fn(),
      answer: () => events.push("answer"),
      fail: (_error, hasSaved) => events.push(`fail ${hasSaved}`),
      reportUnsaved: (outcome, isFinal) => events.push(`${outcome} ${isFinal}`),
    };
    finish(observer.hook(ID, hookTurn(name, parts)));
    const { calls, failures: counted, latency } = metrics.method(name).snapshot();
    expect([events, calls, latency.count, counted]).toEqual([
      name === "onStart" ? trace : trace.slice(-1),
      1,
      1,
      failures,
    ]);
  }
});

test("a save's span belongs to the read or call that caused it, and is taken once", () => {
  const { observer, span } = setUp();
  const traced = (name: string | undefined) => ({ span: { ...span, child: () => name } }) as never;
  observer.changeFor(traced("read"), () => observer.startSave(ID, traced("bystander")));
  for (const running of [traced("call"), traced(undefined), {}, undefined]) observer.startSave(ID, running);
  expect([observer.takeSaves({ ...ID }), observer.takeSaves(ID), observer.takeSaves(ID)]).toEqual([
    [],
    ["read", "call"],
    [],
  ]);
});

test("a call of an unknown method is traced, but not counted under its own name", () => {
  const { events, metrics, observer, requestOf } = setUp();
  expect(observer.unknownMethod(requestOf("typo"), ["add"])).toEqual([NO_METHOD, ["add"]]);
  const { methods } = metrics.snapshot();
  expect([events, "typo" in methods, Object.values(methods)]).toMatchObject([
    ["fail INVALID_ARGUMENT"],
    false,
    [{ failures: { INVALID_ARGUMENT: 1 } }],
  ]);
});
