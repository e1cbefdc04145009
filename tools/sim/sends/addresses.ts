import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { defineObject } from "../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../src/features/objects/store.ts";
import { createPubSub } from "../../../src/features/pubsub/create.ts";
import { defineService } from "../../../src/features/services/define.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import { AMPLE_DEADLINE_MS, isStrict, type SendTestPlan } from "./plan.ts";

const NAME = "work";

/** What the program on one node gets from the simulation. */
export interface Program {
  readonly node: ClusterNode;
  readonly plan: SendTestPlan;
  readonly store: ObjectStore;
  sleep(ms: number): Promise<void>;
  /** @param whenSaved if given, the message counts as handled only when this calls back */
  handle(text: unknown, whenSaved?: (done: () => void) => void): Promise<void>;
  /** Called when this node gets the name of a key. `signal` aborts when it gives the name up. */
  onHolder(key: string, signal: AbortSignal): void;
}

/** One node's use of the plan's address. */
export interface Endpoint {
  send(text: string, key: string): void;
  /** Offers a receiver. If that can move, it returns a function that gives it up. */
  receive(): (() => Promise<unknown>) | undefined;
}

export const keyAt = (index: number): string => `k${index}`;

export function openEndpoint(program: Program): Endpoint {
  const { node, plan } = program;
  const handle = (text: unknown): Promise<void> => program.handle(text);
  switch (plan.address) {
    case "pid":
    case "name": {
      let pid: Pid | undefined;
      return {
        send(text) {
          if (plan.address === "pid") pid ??= node.names.whereis(NAME)?.pid;
          node.send(pid ?? { name: NAME }, text);
        },
        receive: () => void node.names.register(NAME, node.spawn(handle)),
      };
    }
    case "group":
      return {
        send: (text) => void node.groups.publish(NAME, text),
        receive: () => void node.groups.join(NAME, node.spawn(handle)),
      };
    case "topic":
    case "busTopic": {
      const topics = createPubSub(node, { routing: plan.address === "topic" ? "table" : "bus" });
      return {
        send: (text) => void topics.broadcast(NAME, text),
        receive: () => void topics.subscribe(NAME, handle),
      };
    }
    case "strictName":
      return {
        send: (text) => node.send({ strictName: NAME }, text),
        receive: () => holdStrictName(program),
      };
    case "singleton":
      return { send: (text) => node.send({ name: NAME }, text), receive: () => runJobs(program) };
    case "strictSingleton":
      return { send: (text) => node.send({ strictName: NAME }, text), receive: () => runJobs(program) };
    case "familyJob":
      return {
        send: (text, key) => node.send({ name: `${NAME}:${key}` }, text),
        receive: () => runJobs(program),
      };
    case "object":
    case "memoryObject":
    case "strictObject":
      return {
        send: (text, key) => node.send({ object: NAME, key }, { call: "take", args: [text] }),
        receive: () => hostObjects(program),
      };
    case "service":
      return {
        send: (text) => node.send({ service: NAME }, { call: "take", args: [text] }),
        receive: () => serve(program),
      };
  }
}

function holdStrictName({ handle, node, onHolder }: Program): () => Promise<unknown> {
  const process = node.spawn((text) => handle(text));
  const waiting = new AbortController();
  const options = { wait: true, timeoutMs: Number.POSITIVE_INFINITY, signal: waiting.signal };
  const granted = node.strictNames.register(NAME, process, options).catch(() => undefined);
  void granted.then((lease) => lease && onHolder(keyAt(0), lease.signal));
  return async () => {
    waiting.abort();
    await (await granted)?.release();
  };
}

function runJobs({ handle, node, onHolder, plan, sleep }: Program): () => Promise<unknown> {
  const start = async ({
    key = keyAt(0),
    signal,
  }: {
    readonly key?: string;
    readonly signal: AbortSignal;
  }) => {
    onHolder(key, signal);
    await sleep(plan.startMs);
    return { handle: (text: unknown) => handle(text), stop: () => sleep(plan.stopMs) };
  };
  const keys = Array.from({ length: plan.keys }, (_, index) => keyAt(index));
  const candidate =
    plan.address === "familyJob"
      ? node.singletons(NAME, start, { keys, rebalanceAfterMs: 4_000 })
      : node.singleton(NAME, start, { strict: isStrict(plan.address) });
  return () => candidate.leave();
}

function hostObjects({ handle, node, plan, sleep, store }: Program): () => Promise<unknown> {
  const type = defineObject(NAME, {
    state: () => 0,
    strict: isStrict(plan.address),
    calls: {
      take(self, text: string): Promise<void> {
        self.state += 1;
        return handle(text, (done) => self.after(done));
      },
    },
    onStart: () => sleep(plan.startMs),
    onStop: () => sleep(plan.stopMs),
  });
  const slowStore: ObjectStore = {
    claim: (...args) => sleep(plan.storeMs).then(() => store.claim(...args)),
    save: (...args) => sleep(plan.storeMs).then(() => store.save(...args)),
    due: (...args) => sleep(plan.storeMs).then(() => store.due(...args)),
  };
  const host = node.host(type, plan.address === "memoryObject" ? {} : { store: slowStore });
  return () => host.close();
}

function serve({ handle, node, plan }: Program): () => Promise<unknown> {
  const type = defineService(NAME, { calls: { take: (_context, text: string) => handle(text) } });
  const instance = node.serve(type, { concurrency: plan.concurrency });
  return () => instance.close({ deadlineMs: AMPLE_DEADLINE_MS });
}
