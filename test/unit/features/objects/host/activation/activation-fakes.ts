import { vi } from "vitest";
import { ObjectCounts } from "../../../../../../src/features/objects/counts.ts";
import { ObjectMemory } from "../../../../../../src/features/objects/eviction/object-memory.ts";
import { Activation } from "../../../../../../src/features/objects/host/activation/activation.ts";
import { loadState } from "../../../../../../src/features/objects/host/activation/load-state.ts";
import {
  encodeState,
  packState,
  unpackState,
} from "../../../../../../src/features/objects/host/activation/record.ts";
import type { ObjectRecord } from "../../../../../../src/features/objects/store.ts";
import type { StoreJob } from "../../../../../../src/features/objects/stores/client/backlog.ts";
import type { StoreResult } from "../../../../../../src/features/objects/stores/client/send-to-store.ts";
import type { Turn } from "../../../../../../src/features/objects/turn.ts";
import type { AnyDefinition, Self } from "../../../../../../src/features/objects/types.ts";
import { ByteBudget } from "../../../../../../src/kernel/memory/byte-budget.ts";
import { exponentialBackoff, SeededRandom } from "../../../../../../src/kernel/random.ts";
import { Value } from "../../../../../../src/kernel/values/value.ts";
import type { Runnable } from "../../../../../../src/runtime/scheduling/run-queue.ts";
import { DrainDeadline } from "../../../../../../src/runtime/waiting/drain-deadline.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";

export const ID = { type: "cart", key: "a", shard: 7 };
export const SAVED = { answer: "saved" };

export const microtasks = (): Promise<void> => new Promise(setImmediate as never);

export function recordOf(state: unknown, alarmMs?: number): ObjectRecord {
  return { version: 1, alarmMs, state: packState(encodeState(state).bytes, undefined).bytes };
}

/** A store client whose requests stay queued until the test replies to them. */
export function scriptStore() {
  const queued: StoreJob<unknown>[] = [];
  const resolvers: ((result: StoreResult<unknown> | undefined) => void)[] = [];
  const submit = (job: StoreJob<unknown>) =>
    new Promise((resolve) => {
      queued.push(job);
      resolvers.push(resolve);
    });
  /** The state of each save that was sent, or "deleted". */
  const written: unknown[] = [];
  const save = (_id: object, _turn: bigint, _seq: number, record: ObjectRecord | undefined) =>
    written.push(record === undefined ? "deleted" : Value.fromBytes(unpackState(record.state).state).get());
  const client = {
    store: { save, claim: vi.fn() },
    loads: { submit },
    saves: { submit, resume: vi.fn() },
    backoffMs: exponentialBackoff,
    ifOwned: (request: unknown, send: (request: unknown) => unknown) => send(request),
  };
  /** Sends the oldest request if it is still wanted, and ends it with this result. */
  const reply = async (result: StoreResult<unknown> = SAVED, meanwhile?: () => void): Promise<void> => {
    const [job, resolve] = [queued.shift(), resolvers.shift()];
    if (job === undefined || resolve === undefined) throw new Error("No request is queued.");
    if (job.isWanted()) {
      job.send({} as never);
      meanwhile?.();
      resolve("answer" in result ? { answer: job.read(result.answer) } : result);
    } else resolve(undefined);
    await microtasks();
  };
  return { client, queued, reply, written };
}

function fakeCluster() {
  const clock = new VirtualClock();
  const counts = new ObjectCounts();
  return {
    core: {
      clock,
      limits: { mailbox: 2, answerBytes: 1_000 },
      message: { name: "messageBytes", bytes: 1_000 },
      random: new SeededRandom("activation"),
      drainDeadline: new DrainDeadline(clock, undefined as never),
      failures: { capture: () => undefined },
      callbacks: { run: vi.fn((_site: unknown, run: () => unknown) => run()), onCallQueued: vi.fn() },
      runQueue: {
        runOrAdd: (runnable: Runnable) => runnable.runSome({ take: () => true } as never),
        runOrWait: (run: () => unknown) => run(),
        runTask: (run: () => void): unknown => run(),
        mayBegin: (): boolean => true,
        skipped: vi.fn(),
      },
    },
    counts,
    memory: new ObjectMemory(new ByteBudget("objectBytes", 2 ** 30), clock, counts),
    hasEntriesOf: () => true,
    callsService: () => false,
  };
}

/** Creates a call that records what its caller is told. */
export function callOf(run: (self: Self<unknown>) => unknown, parts: Partial<Turn> = {}) {
  const replies: unknown[] = [];
  const turn: Turn = {
    name: "add",
    chain: [],
    caller: { expiresAtMs: 1e15, timeoutMs: 5_000, explain: () => undefined },
    run,
    isAwaited: () => true,
    answer: (value) => replies.push(value.get()),
    fail: (error, hasSaved) => replies.push({ error, hasSaved }),
    reportUnsaved: (outcome, isFinal) => replies.push({ outcome, isFinal }),
    refuse: (refusal) => replies.push({ refusal }),
    ...parts,
  };
  return { replies, turn };
}

/** Starts one object on a fake host. Without a record, the object is new and its state is 0. */
export async function activate(parts: Partial<AnyDefinition> = {}, record?: ObjectRecord, isStored = true) {
  const store = scriptStore();
  const warnings: string[] = [];
  const process = { pid: "pid", exit: vi.fn() };
  const log = { warn: (_details: object, message: string) => warnings.push(message) };
  const cluster = { ...fakeCluster(), log, spawn: vi.fn(() => process) };
  const definition = { state: () => 0, calls: {}, ...parts };
  const host = {
    cluster,
    definition,
    store: isStored ? store.client : undefined,
    runningTurns: 0,
    observer: {
      hook: (_id: object, turn: Turn) => turn,
      starterOf: () => undefined,
      startSave: () => undefined,
      takeSaves: () => [],
      metrics: { saveLatency: { record: vi.fn() } },
    },
    probe: vi.fn(async () => undefined),
    ownership: { owns: (): boolean => true },
    closer: { isClosing: (): boolean => false },
    deactivate: vi.fn(),
  };
  const loaded = await loadState(definition, ID.key, record, (_, hook) => hook());
  const activation = new Activation(host as never, ID, undefined, { turn: 5n, record }, loaded);
  await activation.start(false);
  /** Queues a call. @returns what its caller is told, now and later */
  const call = (...args: Parameters<typeof callOf>): unknown[] => {
    const { replies, turn } = callOf(...args);
    activation.add(turn);
    return replies;
  };
  const pass = async (ms: number): Promise<void> => {
    cluster.core.clock.advanceBy(ms);
    await microtasks();
  };
  return { ...store, activation, call, clock: cluster.core.clock, cluster, host, pass, process, warnings };
}

/** A method that sets the state, and returns it. */
export const setTo = (state: unknown) => (self: Self<unknown>) => (self.state = state);
export const hang = (): Promise<never> => new Promise(() => undefined);
