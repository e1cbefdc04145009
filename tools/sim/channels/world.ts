import { z } from "zod";
import { History } from "../../../src/addons/channels/history/history.ts";
import { cursorOf, parseBatch } from "../../../src/addons/channels/history/log.ts";
import { LiveObjects } from "../../../src/addons/channels/live/live-objects.ts";
import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { checked, defineObject } from "../../../src/features/objects/define.ts";
import { unpackState } from "../../../src/features/objects/host/activation/record.ts";
import type { ObjectId, ObjectRecord, ObjectStore } from "../../../src/features/objects/store.ts";
import type { ObjectWatch, Self } from "../../../src/features/objects/types.ts";
import { randomId } from "../../../src/kernel/random.ts";
import { Value } from "../../../src/kernel/value.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { OBJECTS } from "../any-plan.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { ObjectWorld } from "../objects/world.ts";
import { type ChannelPlan, NODES } from "./plan.ts";
import { AT_MOST_ONCE, CONTIGUOUS, FORWARD, SAVED, SETTLES, WRITER_ORDER } from "./rules.ts";

export const BOARD_IDLE_MS = 1_000;
const SETTLE_MS = 10_001;

/** What runs on one node in place of a channels server. */
export interface Server {
  readonly member: NodeInstance;
  readonly node: ClusterNode;
  readonly history: History;
  readonly live: LiveObjects;
  /** A plain `node.watch` of the board. */
  readonly watch: ObjectWatch<readonly string[]>;
}

/** A broadcast or call that has succeeded. */
interface Acknowledged {
  readonly text: string;
  readonly sentMs: number;
  readonly atMs: number;
}

/** Nodes with one history topic and one live board, and the record of what was saved and acknowledged. */
export class ChannelWorld extends ObjectWorld {
  readonly settings: ChannelPlan;
  /** The topic's name and the board's key. It varies, so that their owners do. */
  readonly key: string;
  /** True if two nodes may own an object at the same time. */
  readonly maySplit: boolean;
  /** True if no state can be lost. */
  readonly isDurable: boolean;
  readonly broadcasts: Acknowledged[] = [];
  readonly calls: Acknowledged[] = [];
  /** The cursors in the stored log. */
  storedCursors = new Set<string>();
  /** How many reads of the board and requests to objects there have been. */
  work = 0;
  readonly board = defineObject("board", {
    state: () => ({ entries: [] as string[] }),
    idleMs: BOARD_IDLE_MS,
    calls: {
      add: checked(z.string(), (self: Self<{ entries: string[] }>, text) => self.state.entries.push(text)),
    },
    reads: {
      entries: ({ entries }): readonly string[] => {
        this.work += 1;
        return entries;
      },
    },
  });
  readonly #servers = new Map<NodeInstance, Server>();
  /** For each cursor, the cursor before it and the message. */
  readonly #links = new Map<string, string>();
  readonly #storedTexts = new Set<string>();
  readonly #storedBoards = new Set([""]);
  #storedTurn = 0n;
  #texts = 0;

  constructor(plan: ChannelPlan, tell: Tracer | undefined) {
    const variant = plan.isStored ? "available" : "memory";
    const fixed = { nodes: NODES, idleMs: BOARD_IDLE_MS, listsShards: true };
    super({ ...plan, ...fixed, workload: OBJECTS, variant, operations: [] }, tell);
    this.settings = plan;
    this.key = plan.seed;
    this.maySplit = plan.faults.some(({ kind }) => !["crash", "drain", "store"].includes(kind));
    this.isDurable = plan.isStored || plan.faults.every(({ kind }) => kind === "drain");
    if (!plan.isStored) this.board = defineObject("board", { ...this.board.definition, idleMs: 3_600_000 });
  }

  /** The servers that accept clients. */
  get servers(): readonly Server[] {
    const running = this.nodes.present.filter(({ state }) => state === "running");
    return running.flatMap((member) => this.#servers.get(member) ?? []);
  }

  /** Returns `<sender>#<number>`, with a higher number each time. */
  nextText(sender: string): string {
    this.#texts += 1;
    return `${sender}#${this.#texts}`;
  }

  async broadcast({ history, member, node }: Server): Promise<void> {
    const text = this.nextText(node.id);
    const sentMs = this.nodes.nowMs;
    try {
      await this.inTime(member, text, history.append(this.key, "said", JSON.stringify({ text })));
      if (this.settings.isStored && !this.#storedTexts.has(text)) this.fail(SAVED, `${text} has resolved`);
      this.broadcasts.push({ text, sentMs, atMs: this.nodes.nowMs });
    } catch (error) {
      this.marks.add("a broadcast fails");
      this.onFailure(member, `${text}: ${String(error)}`);
    }
  }

  inTime<T>(member: NodeInstance, text: string, promise: Promise<T>): Promise<T> {
    if (this.plan.faults.some(({ kind }) => kind === "pause")) return promise;
    return promise.finally(member.clock.after(SETTLE_MS, () => this.fail(SETTLES, `${text} is still open`)));
  }

  onFailure(member: NodeInstance, seen: string): void {
    this.see(member.name, seen);
    if (this.isGentle && member.state === "running") this.fail(SETTLES, seen);
  }

  /** Checks a message against the store or, without one, against what other clients got. */
  checkMessage(before: string | undefined, cursor: string, text: string): void {
    const link = `${text} after ${before}`;
    if (this.settings.isStored && !this.#links.has(cursor)) this.fail(SAVED, link);
    const known = this.#links.get(cursor) ?? link;
    if (known !== link) this.fail(CONTIGUOUS, `${cursor} is ${known}, but came as ${link}`);
    this.#links.set(cursor, link);
  }

  checkValue(who: string, entries: readonly string[], before: readonly string[]): void {
    const seen = `${who} has [${entries}]`;
    if (new Set(entries).size < entries.length) this.fail(AT_MOST_ONCE, seen);
    if (this.settings.isStored && !this.#storedBoards.has(entries.join())) this.fail(SAVED, seen);
    if (this.isDurable && entries.length < before.length) this.fail(FORWARD, `${seen} after [${before}]`);
  }

  protected override host(member: NodeInstance, node: ClusterNode): void {
    const store = this.settings.isStored ? this.#observedStore() : undefined;
    const random = this.nodes.random.fork(`tags:${node.id}`);
    const object: ClusterNode["object"] = (...args) => {
      this.work += 1;
      return node.object(...args);
    };
    const counted = { host: node.host.bind(node), watch: node.watch.bind(node), object } as ClusterNode;
    const parts = { node: counted, clock: member.clock, logger: this.nodes.loggerOf(member.name) };
    const limits = { historyBytes: this.settings.historyBytes, historyMs: 300_000, historyQueueBytes: 1e6 };
    node.host(this.board, { store });
    const history = new History({ ...parts, name: "sim", store, limits, random: () => randomId(random) });
    const live = new LiveObjects({ ...parts, limits: { outboundBytes: 1e6 } });
    const server = { member, node, history, live, watch: node.watch(this.board, this.key, "entries") };
    this.#servers.set(member, server);
    void this.#follow(server);
  }

  async #follow({ member, watch }: Server): Promise<void> {
    let before: readonly string[] = [];
    for await (const { status, value = [] } of watch) {
      this.see(member.name, `watch: ${status}, ${value.length} entries, version ${watch.version}`);
      if (status === "stale") this.marks.add("a watch turns stale");
      this.checkValue(`the watch of ${member.name}`, value, before);
      before = value;
    }
  }

  /** Records each state that the store confirms or returns. No other state may be shown. */
  #observedStore(): ObjectStore {
    return {
      claim: async (id, token, request) => {
        const claimed = await this.store.claim(id, token, request);
        if (claimed !== "superseded") this.#onStored(id, claimed.turn, claimed.record);
        return claimed;
      },
      save: async (id, turn, seq, record, request) => {
        const result = await this.store.save(id, turn, seq, record, request);
        if (result === "saved") this.#onStored(id, turn, record);
        return result;
      },
      due: (...args) => this.store.due(...args),
      dueShards: (...args) => this.store.store.dueShards(args[0], args[1]),
    };
  }

  #onStored({ type }: ObjectId, turn: bigint, record: ObjectRecord | undefined): void {
    if (record === undefined) return;
    const state = Value.fromBytes(unpackState(record.state).state).mutableCopy();
    if (type === this.board.name) {
      this.#storedBoards.add((state as { entries: string[] }).entries.join());
      return;
    }
    const { base, batches } = state as { base: string; batches: string[] };
    const cursors = [base];
    for (const batch of batches.map(parseBatch))
      for (const [index, [, json]] of batch.messages.entries()) {
        const [cursor, { text }] = [cursorOf(batch, index), JSON.parse(json) as { text: string }];
        if (!this.#links.has(cursor) && this.#storedTexts.has(text)) this.fail(WRITER_ORDER, `${text} twice`);
        this.#storedTexts.add(text);
        this.#links.set(cursor, `${text} after ${cursors.at(-1)}`);
        cursors.push(cursor);
      }
    if (turn < this.#storedTurn) return;
    this.#storedTurn = turn;
    this.storedCursors = new Set(cursors);
  }
}
