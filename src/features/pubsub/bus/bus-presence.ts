import { NotLoadedError, type RollcallError } from "../../../kernel/errors/errors.ts";
import { makePid, type NodeId, type Pid, serialOfPid } from "../../../kernel/ids.ts";
import { exposeGauges, sumOf } from "../../../kernel/telemetry/gauges.ts";
import { pause } from "../../../kernel/time/clock.ts";
import type { Value } from "../../../kernel/values/value.ts";
import type { NodeParts } from "../../../node/assemble-node.ts";
import { tablesFullError } from "../../../node/scopes/table-capacity.ts";
import type { WaitOptions } from "../../../runtime/waiting/waits.ts";
import type { EventStream } from "../../../runtime/watches/event-stream.ts";
import { EventStreams } from "../../../runtime/watches/event-streams.ts";
import type { PresenceEvent } from "../presence.ts";
import type { MemberEvent, PresenceMember, PresenceStore } from "../presence-store.ts";
import type { RoundResult } from "./barrier.ts";
import { type HeldTopic, PresenceReplica } from "./presence-replica.ts";
import type { BusRouter } from "./router.ts";

const RETRY_MS = 1_000;

/** Stores the presences of a node's pub-subs with `routing: "bus"`: only those of the topics that the node tracks or reads. */
export class BusPresence implements PresenceStore {
  readonly replica: PresenceReplica;
  readonly streams: EventStreams<MemberEvent>;
  readonly #parts: NodeParts;
  readonly #router: BusRouter;
  #lastSettle: Promise<unknown> = Promise.resolve();
  #nextSettle: Promise<RoundResult> | undefined;
  /** Callbacks for the end of the current batch of changes. Undefined outside a batch. */
  #afterBatch: (() => void)[] | undefined;
  #isClosed = false;

  constructor(parts: NodeParts, router: BusRouter) {
    const { core } = parts;
    const { interest, sender, subjects } = router;
    this.#parts = parts;
    this.#router = router;
    this.streams = new EventStreams<MemberEvent>({
      quota: core.watchQuota,
      snapshot: (kind) => ({ kind }),
      onInterest: () => {},
    });
    this.replica = new PresenceReplica({
      self: core.self,
      budget: core.machine.budgets.tables,
      schedule: (task) => sender.schedule(task),
      cancel: (task) => sender.cancel(task),
      listen: (group, isWanted) =>
        isWanted ? interest.add(subjects.presence(group)) : interest.remove(subjects.presence(group)),
      send: (to, message) =>
        sender.sendControl(to === undefined ? subjects.presence(message.group) : subjects.node(to), message),
      changed: (group, node, serial, meta) => {
        if (!this.streams.isWatched(group)) return;
        this.streams.emit(group, {
          kind: meta === undefined ? "left" : "updated",
          member: memberOf(node, serial, meta),
        });
      },
    });
    sender.repair = () => this.replica.repairs.runNext();
    exposeGauges(core, (gauges) => this.replica.readGauges(gauges));
  }

  count(group: string): number {
    const topic = this.replica.find(group);
    return topic === undefined
      ? 0
      : topic.members.size + sumOf(topic.parts?.values() ?? [], (part) => part.members.size);
  }

  members(group: string): readonly PresenceMember[] {
    // A watcher's table may be built just before its topic is held.
    const topic = this.replica.peek(group);
    if (topic === undefined) return [];
    return [[this.#parts.core.self, topic] as const, ...(topic.parts ?? [])].flatMap(([node, { members }]) =>
      Array.from(members, ([serial, meta]) => memberOf(node, serial, meta)),
    );
  }

  whenIdle(run: () => void): void {
    if (this.#afterBatch === undefined) run();
    else this.#afterBatch.push(run);
  }

  /** Watchers get all changes that `change` makes as one diff. */
  batch(change: () => void): void {
    const outer = this.#afterBatch;
    const callbacks = outer ?? [];
    this.#afterBatch = callbacks;
    try {
      change();
    } finally {
      this.#afterBatch = outer;
      if (outer === undefined) for (const run of callbacks) run();
    }
  }

  checkCapacity(group: string, pid: Pid | undefined, meta: Value | undefined): void {
    const { core } = this.#parts;
    const growth = this.replica.growthOf(group, pid === undefined ? -1 : serialOfPid(pid), meta);
    if (growth > 0 && !core.machine.budgets.tables.hasRoom(growth)) throw tablesFullError(core);
  }

  put(group: string, pid: Pid, meta: Value): void {
    this.replica.set(group, serialOfPid(pid), meta);
  }

  remove(group: string, pid: Pid): void {
    if (!this.#isClosed) this.replica.set(group, serialOfPid(pid), undefined);
  }

  exited(groups: Iterable<string>, pid: Pid): void {
    for (const group of groups) this.remove(group, pid);
  }

  checkReadable(group: string, name: string): void {
    const topic = this.replica.find(group);
    // A tracked topic shows at least this node's presences while the others arrive, as after any join.
    if (topic === undefined || (!topic.isLoaded && topic.members.size === 0)) throw new NotLoadedError(name);
  }

  hold(group: string): () => void {
    const topic = this.replica.addReader(group);
    return () => this.replica.removeReader(topic);
  }

  /** A watch does not wait for suspected nodes. It reports their presences when they reply. */
  startWatch(group: string, stream: EventStream<PresenceEvent>): void {
    const topic = this.replica.find(group);
    if (topic === undefined || topic.isLoaded || stream.ended) return;
    const start = stream.postpone();
    void (async () => {
      // The node logs a refusal and keeps trying. A watch waits for that, as it does in an outage.
      while (!stream.ended && (await this.#loadOnce(topic)).error !== undefined)
        await pause(this.#parts.core.clock, RETRY_MS);
      if (!stream.ended) topic.isLoaded = true;
      start();
    })();
  }

  async load<T>(group: string, wait: WaitOptions, read: () => T): Promise<T> {
    this.checkCapacity(group, undefined, undefined);
    const topic = this.replica.addReader(group);
    try {
      if (!topic.isLoaded || topic.isPartial)
        await this.#router.waitForAll(wait, () => this.#loadOnce(topic));
      topic.isLoaded = true;
      return read();
    } finally {
      this.replica.removeReader(topic);
    }
  }

  /** Runs the barrier, and loads the topics that were tracked just now. Callers that come during one run share the next. */
  settle(): Promise<RoundResult> {
    this.#nextSettle ??= this.#lastSettle.then(() => {
      this.#nextSettle = undefined;
      const settled = this.#settle();
      this.#lastSettle = settled;
      return settled;
    });
    return this.#nextSettle;
  }

  close(error: RollcallError | undefined): void {
    this.#isClosed = true;
    this.streams.close(error);
  }

  async #settle(): Promise<RoundResult> {
    const { barrier } = this.#router;
    const topics = [...this.replica.askedOnce];
    const first = await barrier.next();
    const unloaded = topics.filter(({ isLoaded }) => !isLoaded);
    if (first.error !== undefined || unloaded.length === 0) return first;
    for (const topic of unloaded) this.replica.askAgain(topic);
    const second = await barrier.next();
    if (second.error === undefined && second.missing.length === 0) {
      for (const topic of unloaded) {
        topic.isLoaded = true;
        this.replica.askedOnce.delete(topic);
      }
    }
    return second;
  }

  async #loadOnce(topic: HeldTopic): Promise<RoundResult> {
    const { group } = topic;
    const { barrier, interest, subjects } = this.#router;
    const { error, missing } = await barrier.next(group);
    topic.isPartial = missing.length > 0;
    return { error: error ?? interest.refusalOf(subjects.presence(group)), missing };
  }
}

function memberOf(node: NodeId, serial: number, value: Value | undefined): PresenceMember {
  return {
    pid: makePid(node, serial),
    get meta() {
      return readMeta(value);
    },
  };
}

/** Another node may have sent bytes that are no value. Such a member has no presences. */
function readMeta(value: Value | undefined): unknown {
  try {
    return value?.get();
  } catch {
    return undefined;
  }
}
