import { z } from "zod";
import { History } from "../../../src/addons/channels/history/history.ts";
import { cursorOf, parseBatch } from "../../../src/addons/channels/history/log.ts";
import { UserObjects } from "../../../src/addons/channels/limits/user-objects.ts";
import { LiveObjects } from "../../../src/addons/channels/live/live-objects.ts";
import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { checked, defineObject } from "../../../src/features/objects/define.ts";
import { unpackState } from "../../../src/features/objects/host/activation/record.ts";
import type { ObjectId, ObjectRecord, ObjectStore } from "../../../src/features/objects/store.ts";
import type { ObjectWatch, Self } from "../../../src/features/objects/types.ts";
import { randomId } from "../../../src/kernel/random.ts";
import { Value } from "../../../src/kernel/values/value.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { DurableObjectSimulation } from "../durable-objects/simulation.ts";
import { OBJECTS_WORKLOAD } from "../plans/base-plan.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import {
  INVARIANT_BROADCASTS_KEEP_ORDER,
  INVARIANT_CALLS_APPLY_AT_MOST_ONCE,
  INVARIANT_CALLS_FINISH_BY_DEADLINE,
  INVARIANT_CLIENTS_SEE_ONLY_SAVED_DATA,
  INVARIANT_MONOTONIC_READS,
  INVARIANT_NO_MESSAGE_GAPS,
} from "./invariants.ts";
import { type ChannelTestPlan, NODE_COUNT } from "./plan.ts";

export const OBJECT_IDLE_TIMEOUT_MS = 1_000;
const OPERATION_TIMEOUT_MS = 10_001;

/** The simulated channels server of one node: its history and live objects, without sockets. */
export interface SimulatedChannelServer {
  readonly simulatedNode: NodeInstance;
  readonly clusterNodeApi: ClusterNode;
  readonly messageHistory: History;
  readonly objectSubscriptions: LiveObjects;
  /** A plain `node.watch` subscription to the shared list object. */
  readonly objectStateUpdates: ObjectWatch<readonly string[]>;
}

/** A broadcast or call that has succeeded. */
interface AcknowledgedWrite {
  readonly text: string;
  readonly sentAtMs: number;
  readonly acknowledgedAtMs: number;
}

/** A simulated cluster with one history topic and one live object (the board). Records what was saved and acknowledged. */
export class ChannelSimulation extends DurableObjectSimulation {
  readonly channelPlan: ChannelTestPlan;
  /** The topic name and the object key. It varies by seed, so that different nodes own them. */
  readonly keyOfTopicAndObject: string;
  /** True if two nodes may own an object at the same time. */
  readonly mayHaveSplitBrain: boolean;
  /** True if none of the plan's faults can lose state. */
  readonly isDataLossRuledOut: boolean;
  readonly acknowledgedBroadcasts: AcknowledgedWrite[] = [];
  readonly acknowledgedAppendCalls: AcknowledgedWrite[] = [];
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
  readonly #savedObjectStates = new Set([""]);
  #latestMessageHistoryEpoch = 0n;
  #generatedMessageCount = 0;

  constructor(plan: ChannelTestPlan, tracer: TraceLineListener | undefined) {
    const variant = plan.isStored ? "available" : "memory";
    const fixed = { nodes: NODE_COUNT, idleMs: OBJECT_IDLE_TIMEOUT_MS, listsShards: true };
    super({ ...plan, ...fixed, workload: OBJECTS_WORKLOAD, variant, operations: [] }, tracer);
    this.channelPlan = plan;
    this.keyOfTopicAndObject = plan.seed;
    this.mayHaveSplitBrain = plan.faults.some(({ kind }) => !["crash", "drain", "store"].includes(kind));
    this.isDataLossRuledOut = plan.isStored || plan.faults.every(({ kind }) => kind === "drain");
    if (!plan.isStored)
      this.durableObjectUnderTest = defineObject("board", {
        ...this.durableObjectUnderTest.definition,
        idleMs: 3_600_000,
      });
  }

  /** The servers of the running nodes, which clients can connect to. */
  get servers(): readonly SimulatedChannelServer[] {
    const running = this.cluster.present.filter(({ state }) => state === "running");
    return running.flatMap((member) => this.#serversByNode.get(member) ?? []);
  }

  /** Returns `<sender>#<number>`, with a higher number each time. */
  nextMessageText(sender: string): string {
    this.#generatedMessageCount += 1;
    return `${sender}#${this.#generatedMessageCount}`;
  }

  async broadcast({ messageHistory, simulatedNode, clusterNodeApi }: SimulatedChannelServer): Promise<void> {
    const text = this.nextMessageText(clusterNodeApi.id);
    const sentAtMs = this.cluster.nowMs;
    try {
      await this.failTestIfPromiseHangs(
        simulatedNode,
        text,
        messageHistory.append(this.keyOfTopicAndObject, "said", JSON.stringify({ text })),
      );
      if (this.channelPlan.isStored && !this.#storedMessageTexts.has(text))
        this.reportViolation(INVARIANT_CLIENTS_SEE_ONLY_SAVED_DATA, `${text} has resolved`);
      this.acknowledgedBroadcasts.push({ text, sentAtMs, acknowledgedAtMs: this.cluster.nowMs });
    } catch (error) {
      this.coveragePoints.add("a broadcast fails");
      this.onOperationFailed(simulatedNode, `${text}: ${String(error)}`);
    }
  }

  failTestIfPromiseHangs<T>(member: NodeInstance, text: string, promise: Promise<T>): Promise<T> {
    if (this.plan.faults.some(({ kind }) => kind === "pause")) return promise;
    return promise.finally(
      member.clock.after(OPERATION_TIMEOUT_MS, () =>
        this.reportViolation(INVARIANT_CALLS_FINISH_BY_DEADLINE, `${text} is still pending`),
      ),
    );
  }

  onOperationFailed(member: NodeInstance, seen: string): void {
    this.recordEvent(member.name, seen);
    if (this.hasOnlyGracefulFaults && member.state === "running")
      this.reportViolation(INVARIANT_CALLS_FINISH_BY_DEADLINE, seen);
  }

  /** Checks a received message against the store or, without a store, against what other clients received. */
  checkReceivedMessage(before: string | undefined, cursor: string, text: string): void {
    const link = `${text} after ${before}`;
    if (this.channelPlan.isStored && !this.#historyEntriesByCursor.has(cursor))
      this.reportViolation(INVARIANT_CLIENTS_SEE_ONLY_SAVED_DATA, link);
    const known = this.#historyEntriesByCursor.get(cursor) ?? link;
    if (known !== link)
      this.reportViolation(INVARIANT_NO_MESSAGE_GAPS, `${cursor} is ${known}, but came as ${link}`);
    this.#historyEntriesByCursor.set(cursor, link);
  }

  checkObjectState(source: string, entries: readonly string[], before: readonly string[]): void {
    const seen = `${source} has [${entries}]`;
    if (new Set(entries).size < entries.length)
      this.reportViolation(INVARIANT_CALLS_APPLY_AT_MOST_ONCE, seen);
    if (this.channelPlan.isStored && !this.#savedObjectStates.has(entries.join()))
      this.reportViolation(INVARIANT_CLIENTS_SEE_ONLY_SAVED_DATA, seen);
    if (this.isDataLossRuledOut && entries.length < before.length)
      this.reportViolation(INVARIANT_MONOTONIC_READS, `${seen} after [${before}]`);
  }

  protected override setUpNodeAfterJoining(member: NodeInstance, node: ClusterNode): void {
    const store = this.channelPlan.isStored ? this.#createStateRecordingStore() : undefined;
    const random = this.cluster.random.fork(`tags:${node.id}`);
    const object: ClusterNode["object"] = (...args) => {
      this.objectRequestCount += 1;
      return node.object(...args);
    };
    const counted = { host: node.host.bind(node), watch: node.watch.bind(node), object } as ClusterNode;
    const userObjects = new UserObjects(node, member.clock, 300_000);
    const parts = {
      node: counted,
      clock: member.clock,
      logger: this.cluster.loggerOf(member.name),
      userObjects,
    };
    const limits = {
      historyBytes: this.channelPlan.historyBytes,
      historyMs: 300_000,
      historyQueueBytes: 1e6,
    };
    node.host(this.durableObjectUnderTest, { store });
    const history = new History({ ...parts, name: "sim", store, limits, random: () => randomId(random) });
    const live = new LiveObjects({ ...parts, limits: { outboundBytes: 1e6 } });
    const server = {
      simulatedNode: member,
      clusterNodeApi: node,
      messageHistory: history,
      objectSubscriptions: live,
      objectStateUpdates: node.watch(this.durableObjectUnderTest, this.keyOfTopicAndObject, "entries"),
    };
    this.#serversByNode.set(member, server);
    void this.#checkObjectStateUpdates(server);
  }

  async #checkObjectStateUpdates({
    simulatedNode,
    objectStateUpdates,
  }: SimulatedChannelServer): Promise<void> {
    let before: readonly string[] = [];
    for await (const { status, value = [] } of objectStateUpdates) {
      this.recordEvent(
        simulatedNode.name,
        `watch: ${status}, ${value.length} entries, version ${objectStateUpdates.version}`,
      );
      if (status === "stale") this.coveragePoints.add("a watch turns stale");
      this.checkObjectState(`the watch of ${simulatedNode.name}`, value, before);
      before = value;
    }
  }

  /** Wraps the store to record each state that it saves or loads. Clients must never see any other state. */
  #createStateRecordingStore(): ObjectStore {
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
      dueShards: (...args) => this.store.underlyingStore.dueShards(args[0], args[1]),
    };
  }

  #onStateStored({ type }: ObjectId, turn: bigint, record: ObjectRecord | undefined): void {
    if (record === undefined) return;
    const state = Value.fromBytes(unpackState(record.state).state).mutableCopy();
    if (type === this.durableObjectUnderTest.name) {
      this.#savedObjectStates.add((state as { entries: string[] }).entries.join());
      return;
    }
    const { base, batches } = state as { base: string; batches: string[] };
    const cursors = [base];
    for (const batch of batches.map(parseBatch))
      for (const [index, [, json]] of batch.messages.entries()) {
        const [cursor, { text }] = [cursorOf(batch, index), JSON.parse(json) as { text: string }];
        if (!this.#historyEntriesByCursor.has(cursor) && this.#storedMessageTexts.has(text))
          this.reportViolation(INVARIANT_BROADCASTS_KEEP_ORDER, `${text} twice`);
        this.#storedMessageTexts.add(text);
        this.#historyEntriesByCursor.set(cursor, `${text} after ${cursors.at(-1)}`);
        cursors.push(cursor);
      }
    if (turn < this.#latestMessageHistoryEpoch) return;
    this.#latestMessageHistoryEpoch = turn;
    this.storedMessageCursors = new Set(cursors);
  }
}
