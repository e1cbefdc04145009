import { z } from "zod";
import { History } from "../../../src/addons/channels/history/history.ts";
import { cursorOf, parseBatch } from "../../../src/addons/channels/history/log.ts";
import { LiveObjects } from "../../../src/addons/channels/live/live-objects.ts";
import { UserObjects } from "../../../src/addons/channels/user-objects.ts";
import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { checked, defineObject } from "../../../src/features/objects/define.ts";
import { unpackState } from "../../../src/features/objects/host/activation/record.ts";
import type { ObjectId, ObjectRecord, ObjectStore } from "../../../src/features/objects/store.ts";
import type { ObjectWatch, Self } from "../../../src/features/objects/types.ts";
import { randomId } from "../../../src/kernel/random.ts";
import { Value } from "../../../src/kernel/value.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { OBJECTS_WORKLOAD } from "../any-plan.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { DurableObjectSimulation } from "../objects/world.ts";
import {
  INVARIANT_CHANNEL_BROADCASTS_KEEP_ORDER,
  INVARIANT_CHANNEL_MESSAGES_HAVE_NO_GAPS,
  INVARIANT_CLIENT_CALLS_APPLY_AT_MOST_ONCE,
  INVARIANT_CLIENT_CALLS_SETTLE_BY_DEADLINE,
  INVARIANT_CLIENTS_SEE_MONOTONIC_OBJECT_STATE,
  INVARIANT_CLIENTS_SEE_ONLY_PERSISTED_DATA,
} from "./invariants.ts";
import { type ChannelTestPlan, NODE_COUNT } from "./plan.ts";

export const OBJECT_IDLE_TIMEOUT_MS = 1_000;
const PROMISE_SETTLE_DEADLINE_MS = 10_001;

/** The simulated channels server of one node: its history and live objects, without sockets. */
export interface SimulatedChannelServer {
  readonly member: NodeInstance;
  readonly node: ClusterNode;
  readonly history: History;
  readonly live: LiveObjects;
  /** A plain `node.watch` subscription to the shared list object. */
  readonly watch: ObjectWatch<readonly string[]>;
}

/** A broadcast or call that has succeeded. */
interface AcknowledgedWrite {
  readonly text: string;
  readonly sentMs: number;
  readonly atMs: number;
}

/** A simulated cluster with one history topic and one live object (the board). Records what was saved and acknowledged. */
export class ChannelSimulation extends DurableObjectSimulation {
  readonly settings: ChannelTestPlan;
  /** The topic name and the object key. It varies by seed, so that different nodes own them. */
  readonly key: string;
  /** True if two nodes may own an object at the same time. */
  readonly mayHaveSplitBrain: boolean;
  /** True if none of the plan's faults can lose state. */
  readonly stateSurvivesAllFaults: boolean;
  readonly broadcasts: AcknowledgedWrite[] = [];
  readonly calls: AcknowledgedWrite[] = [];
  /** The cursors of the messages in the stored history log. */
  storedMessageCursors = new Set<string>();
  /** Counts reads of the shared list and requests to objects, to check that load does not grow with clients. */
  objectRequestCount = 0;
  readonly durableObjectUnderTest = defineObject("board", {
    state: () => ({ entries: [] as string[] }),
    idleMs: OBJECT_IDLE_TIMEOUT_MS,
    calls: {
      add: checked(z.string(), (self: Self<{ entries: string[] }>, text) => self.state.entries.push(text)),
    },
    reads: {
      entries: ({ entries }): readonly string[] => {
        this.objectRequestCount += 1;
        return entries;
      },
    },
  });
  readonly #serversByNode = new Map<NodeInstance, SimulatedChannelServer>();
  /** Maps each cursor to its message and the previous cursor. */
  readonly #historyEntriesByCursor = new Map<string, string>();
  readonly #storedMessageTexts = new Set<string>();
  readonly #persistedActorStates = new Set([""]);
  #persistedActorStateVersion = 0n;
  #messageCount = 0;

  constructor(plan: ChannelTestPlan, tracer: Tracer | undefined) {
    const variant = plan.isStored ? "available" : "memory";
    const fixed = { nodes: NODE_COUNT, idleMs: OBJECT_IDLE_TIMEOUT_MS, listsShards: true };
    super({ ...plan, ...fixed, workload: OBJECTS_WORKLOAD, variant, operations: [] }, tracer);
    this.settings = plan;
    this.key = plan.seed;
    this.mayHaveSplitBrain = plan.faults.some(({ kind }) => !["crash", "drain", "store"].includes(kind));
    this.stateSurvivesAllFaults = plan.isStored || plan.faults.every(({ kind }) => kind === "drain");
    if (!plan.isStored)
      this.durableObjectUnderTest = defineObject("board", {
        ...this.durableObjectUnderTest.definition,
        idleMs: 3_600_000,
      });
  }

  /** The servers of the running nodes, which clients can connect to. */
  get servers(): readonly SimulatedChannelServer[] {
    const running = this.nodes.present.filter(({ state }) => state === "running");
    return running.flatMap((member) => this.#serversByNode.get(member) ?? []);
  }

  /** Returns `<sender>#<number>`, with a higher number each time. */
  nextMessageText(sender: string): string {
    this.#messageCount += 1;
    return `${sender}#${this.#messageCount}`;
  }

  async broadcast({ history, member, node }: SimulatedChannelServer): Promise<void> {
    const text = this.nextMessageText(node.id);
    const sentMs = this.nodes.nowMs;
    try {
      await this.withCompletionDeadline(
        member,
        text,
        history.append(this.key, "said", JSON.stringify({ text })),
      );
      if (this.settings.isStored && !this.#storedMessageTexts.has(text))
        this.fail(INVARIANT_CLIENTS_SEE_ONLY_PERSISTED_DATA, `${text} has resolved`);
      this.broadcasts.push({ text, sentMs, atMs: this.nodes.nowMs });
    } catch (error) {
      this.coverage.add("a broadcast fails");
      this.onFailure(member, `${text}: ${String(error)}`);
    }
  }

  withCompletionDeadline<T>(member: NodeInstance, text: string, promise: Promise<T>): Promise<T> {
    if (this.plan.faults.some(({ kind }) => kind === "pause")) return promise;
    return promise.finally(
      member.clock.after(PROMISE_SETTLE_DEADLINE_MS, () =>
        this.fail(INVARIANT_CLIENT_CALLS_SETTLE_BY_DEADLINE, `${text} is still pending`),
      ),
    );
  }

  onFailure(member: NodeInstance, seen: string): void {
    this.recordEvent(member.name, seen);
    if (this.hasOnlyGracefulFaults && member.state === "running")
      this.fail(INVARIANT_CLIENT_CALLS_SETTLE_BY_DEADLINE, seen);
  }

  /** Checks a received message against the store or, without a store, against what other clients received. */
  checkMessage(before: string | undefined, cursor: string, text: string): void {
    const link = `${text} after ${before}`;
    if (this.settings.isStored && !this.#historyEntriesByCursor.has(cursor))
      this.fail(INVARIANT_CLIENTS_SEE_ONLY_PERSISTED_DATA, link);
    const known = this.#historyEntriesByCursor.get(cursor) ?? link;
    if (known !== link)
      this.fail(INVARIANT_CHANNEL_MESSAGES_HAVE_NO_GAPS, `${cursor} is ${known}, but came as ${link}`);
    this.#historyEntriesByCursor.set(cursor, link);
  }

  checkObjectState(source: string, entries: readonly string[], before: readonly string[]): void {
    const seen = `${source} has [${entries}]`;
    if (new Set(entries).size < entries.length) this.fail(INVARIANT_CLIENT_CALLS_APPLY_AT_MOST_ONCE, seen);
    if (this.settings.isStored && !this.#persistedActorStates.has(entries.join()))
      this.fail(INVARIANT_CLIENTS_SEE_ONLY_PERSISTED_DATA, seen);
    if (this.stateSurvivesAllFaults && entries.length < before.length)
      this.fail(INVARIANT_CLIENTS_SEE_MONOTONIC_OBJECT_STATE, `${seen} after [${before}]`);
  }

  protected override host(member: NodeInstance, node: ClusterNode): void {
    const store = this.settings.isStored ? this.#createRecordingStore() : undefined;
    const random = this.nodes.random.fork(`tags:${node.id}`);
    const object: ClusterNode["object"] = (...args) => {
      this.objectRequestCount += 1;
      return node.object(...args);
    };
    const counted = { host: node.host.bind(node), watch: node.watch.bind(node), object } as ClusterNode;
    const userObjects = new UserObjects(node, member.clock, 300_000);
    const parts = {
      node: counted,
      clock: member.clock,
      logger: this.nodes.loggerOf(member.name),
      userObjects,
    };
    const limits = { historyBytes: this.settings.historyBytes, historyMs: 300_000, historyQueueBytes: 1e6 };
    node.host(this.durableObjectUnderTest, { store });
    const history = new History({ ...parts, name: "sim", store, limits, random: () => randomId(random) });
    const live = new LiveObjects({ ...parts, limits: { outboundBytes: 1e6 } });
    const server = {
      member,
      node,
      history,
      live,
      watch: node.watch(this.durableObjectUnderTest, this.key, "entries"),
    };
    this.#serversByNode.set(member, server);
    void this.#checkObjectStateUpdates(server);
  }

  async #checkObjectStateUpdates({ member, watch }: SimulatedChannelServer): Promise<void> {
    let before: readonly string[] = [];
    for await (const { status, value = [] } of watch) {
      this.recordEvent(member.name, `watch: ${status}, ${value.length} entries, version ${watch.version}`);
      if (status === "stale") this.coverage.add("a watch turns stale");
      this.checkObjectState(`the watch of ${member.name}`, value, before);
      before = value;
    }
  }

  /** Wraps the store to record each state that it saves or loads. Clients must never see any other state. */
  #createRecordingStore(): ObjectStore {
    return {
      claim: async (id, token, request) => {
        const claimed = await this.store.claim(id, token, request);
        if (claimed !== "superseded") this.#onStateStored(id, claimed.turn, claimed.record);
        return claimed;
      },
      save: async (id, turn, seq, record, request) => {
        const result = await this.store.save(id, turn, seq, record, request);
        if (result === "saved") this.#onStateStored(id, turn, record);
        return result;
      },
      due: (...args) => this.store.due(...args),
      dueShards: (...args) => this.store.store.dueShards(args[0], args[1]),
    };
  }

  #onStateStored({ type }: ObjectId, turn: bigint, record: ObjectRecord | undefined): void {
    if (record === undefined) return;
    const state = Value.fromBytes(unpackState(record.state).state).mutableCopy();
    if (type === this.durableObjectUnderTest.name) {
      this.#persistedActorStates.add((state as { entries: string[] }).entries.join());
      return;
    }
    const { base, batches } = state as { base: string; batches: string[] };
    const cursors = [base];
    for (const batch of batches.map(parseBatch))
      for (const [index, [, json]] of batch.messages.entries()) {
        const [cursor, { text }] = [cursorOf(batch, index), JSON.parse(json) as { text: string }];
        if (!this.#historyEntriesByCursor.has(cursor) && this.#storedMessageTexts.has(text))
          this.fail(INVARIANT_CHANNEL_BROADCASTS_KEEP_ORDER, `${text} twice`);
        this.#storedMessageTexts.add(text);
        this.#historyEntriesByCursor.set(cursor, `${text} after ${cursors.at(-1)}`);
        cursors.push(cursor);
      }
    if (turn < this.#persistedActorStateVersion) return;
    this.#persistedActorStateVersion = turn;
    this.storedMessageCursors = new Set(cursors);
  }
}
