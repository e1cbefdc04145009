import { SetsByKey } from "../../../kernel/collections/sets-by-key.ts";
import type { NodeId } from "../../../kernel/ids.ts";
import type { ByteBudget } from "../../../kernel/memory/byte-budget.ts";
import { type Gauges, sumOf } from "../../../kernel/telemetry/gauges.ts";
import type { Value } from "../../../kernel/values/value.ts";
import { PresenceRepairs } from "./presence-repairs.ts";
import { ASKS, type Ask, type Change, type ControlMessage, MAX_MEMBERS_PER_MESSAGE } from "./protocol.ts";
import type { Task } from "./task-queue.ts";

/** What a held topic and a member count against `limits.tableBytes`, apart from the topic's name and the metadata. */
const TOPIC_BYTES = 768;
const MEMBER_BYTES = 128;

/** A longer list of members is sent in several messages. */
const FULL_MESSAGE_BYTES = 32 * 1024;

export interface ReplicaPort {
  readonly self: NodeId;
  readonly budget: Pick<ByteBudget, "take" | "release">;
  schedule(task: Task): void;
  cancel(task: Task): void;
  listen(group: string, isWanted: boolean): void;
  /** Called only from tasks and from `repairs.runNext`. Without `to`, all holders of the topic get the message. */
  send(to: NodeId | undefined, message: Extract<ControlMessage, { group: string }>): void;
  /** @param meta undefined if the member has left */
  changed(group: string, node: NodeId, serial: number, meta: Value | undefined): void;
}

/** One node's members of a topic, by the serial of their pid. */
interface Part {
  /** 0 if there are no members. A node never uses another number twice. */
  version: number;
  readonly members: Map<number, Value>;
  /** While a replacement arrives in several messages: the members that it has not named yet. */
  unnamed?: Set<number> | undefined;
}

/** A topic that this node tracks or watches. It is also the node's own part, and the task that announces it. */
export class HeldTopic implements Part, Task {
  version = 0;
  readonly members = new Map<number, Value>();
  /** The parts of other nodes. Most topics of single users have none. */
  parts: Map<NodeId, Part> | undefined;
  /** Watches and fetches. */
  readers = 0;
  /** True once all other holders have had time to send their parts. */
  isLoaded = false;
  /** True if the last load went without the reply of some node. */
  isPartial = false;
  announced = 0;
  /** The members that have changed since `announced`, unless that is 0. */
  changed: Set<number> | undefined;
  ask: Ask = "members";

  constructor(
    private readonly replica: PresenceReplica,
    readonly group: string,
  ) {}

  get isHeld(): boolean {
    return this.readers > 0 || this.members.size > 0;
  }

  run(): void {
    this.replica.announce(this);
  }
}

/**
 * The presences of the topics that this node holds. Each node owns its part of a topic, and announces its changes on the topic's
 * subject. A change names the version that it applies to, so a holder notices a gap, and then asks the owner for the whole part.
 * A state machine: it has no clock, and sends only when its tasks are run.
 */
export class PresenceReplica {
  readonly repairs: PresenceRepairs;
  /**
   * The tracked topics that have asked for the other parts only once. If two nodes on different NATS servers begin to track a topic
   * together, each may ask before its server knows the subscription of the other.
   */
  readonly askedOnce = new Set<HeldTopic>();
  readonly #port: ReplicaPort;
  readonly #topics = new Map<string, HeldTopic>();
  readonly #topicsByNode = new SetsByKey<NodeId, HeldTopic>();
  /** The keys of queued messages to single nodes, so that each is queued once. */
  readonly #queued = new Set<string>();
  /** The parts that were requested since the last tick. Each change in a busy topic would otherwise request them again. */
  readonly #requested = new Set<string>();
  #lastVersion = 0;

  constructor(port: ReplicaPort) {
    this.#port = port;
    this.repairs = new PresenceRepairs(this.#topics, (group, ask, checksParts) =>
      this.#repeat(group, ask, checksParts),
    );
  }

  get isEmpty(): boolean {
    return this.#topics.size === 0;
  }

  /** Unlike `find`, also returns a topic that is about to be dropped. */
  peek(group: string): HeldTopic | undefined {
    return this.#topics.get(group);
  }

  find(group: string): HeldTopic | undefined {
    const topic = this.#topics.get(group);
    return topic?.isHeld === true ? topic : undefined;
  }

  /** Returns by how much `set` would grow the tables. */
  growthOf(group: string, serial: number, meta: Value | undefined): number {
    const topic = this.#topics.get(group);
    return (topic === undefined ? sizeOfTopic(group) : 0) + sizeOf(meta) - sizeOf(topic?.members.get(serial));
  }

  /** Adds, changes or removes a member of this node. */
  set(group: string, serial: number, meta: Value | undefined): void {
    const topic = this.#open(group);
    if (topic.ask === "members") this.askedOnce.add(topic);
    this.#put(topic, this.#port.self, topic, serial, meta);
    topic.version = topic.members.size === 0 ? 0 : ++this.#lastVersion;
    if (topic.announced !== 0) {
      topic.changed ??= new Set();
      topic.changed.add(serial);
      // While the bus is away, members that have come and gone must not add up.
      if (topic.changed.size > topic.members.size + MAX_MEMBERS_PER_MESSAGE) forgetAnnounced(topic);
    }
    this.#port.schedule(topic);
    this.#dropIfUnsent(topic);
  }

  addReader(group: string): HeldTopic {
    const topic = this.#open(group);
    topic.readers += 1;
    return topic;
  }

  removeReader(topic: HeldTopic): void {
    topic.readers -= 1;
    if (topic.isHeld) return;
    this.#port.schedule(topic);
    this.#dropIfUnsent(topic);
  }

  /** Sends the changes since the last announcement, or only the version. Drops the topic if it is no longer held. */
  announce(topic: HeldTopic): void {
    const { announced, ask, changed, group, isHeld, members, version } = topic;
    this.#port.cancel(topic);
    this.repairs.sent(group, ask === "members");
    topic.announced = version;
    topic.changed = undefined;
    topic.ask = "nothing";
    const serials = version === 0 ? [] : announced === 0 ? members.keys() : (changed ?? []);
    this.#sendMembers(undefined, topic, announced, serials, isHeld ? ask : "nothing");
    if (!isHeld) this.#drop(topic);
  }

  receive(from: NodeId, message: Extract<ControlMessage, { group: string }>): void {
    const { group } = message;
    if (message.kind === "check") {
      if (message.version !== (this.#topics.get(group)?.version ?? 0)) this.#answer(from, group, "members");
      return;
    }
    const topic = this.#topics.get(group);
    if (topic === undefined) return;
    // If this node has missed the sender's first announcement, the sender has probably missed this node's too.
    const isStranger = message.before !== 0 && topic.parts?.has(from) !== true;
    this.#apply(topic, from, message);
    if (message.ask !== "nothing" && topic.members.size > 0)
      this.#answer(from, group, isStranger ? "members" : message.ask);
  }

  answerLoad(to: NodeId, group: string): void {
    if ((this.#topics.get(group)?.members.size ?? 0) > 0) this.#answer(to, group, "members");
  }

  askAgain(topic: HeldTopic): void {
    if (!this.askedOnce.has(topic)) return;
    if (topic.ask === "nothing") topic.ask = "version";
    this.#port.schedule(topic);
  }

  /** Asks a node whether this node's copy of its part is current. */
  #check(node: NodeId, topic: HeldTopic): void {
    const { group } = topic;
    this.#scheduleOnce(`check ${node} ${group}`, () =>
      this.#port.send(node, { kind: "check", group, version: topic.parts?.get(node)?.version ?? 0 }),
    );
  }

  checkPartsOf(node: NodeId): void {
    for (const topic of this.#topicsByNode.get(node)) this.#check(node, topic);
  }

  nodeDown(node: NodeId): void {
    for (const topic of this.#topicsByNode.take(node)) this.#removePart(topic, node);
  }

  /** Call it once a second. */
  tick(): void {
    this.#requested.clear();
    this.repairs.tick(sumOf(this.#topicsByNode.entries(), ([, topics]) => topics.size));
  }

  readGauges(gauges: Gauges): void {
    const sizeOfPart = ({ members }: Part): number => sumOf(members.values(), sizeOf);
    const tableBytes = sumOf(
      this.#topics.values(),
      (topic) =>
        sizeOfTopic(topic.group) + sizeOfPart(topic) + sumOf(topic.parts?.values() ?? [], sizeOfPart),
    );
    gauges.holds({ tableBytes });
  }

  #open(group: string): HeldTopic {
    const known = this.#topics.get(group);
    if (known !== undefined) return known;
    const topic = new HeldTopic(this, group);
    this.#topics.set(group, topic);
    this.#port.budget.take(sizeOfTopic(group));
    this.#port.listen(group, true);
    this.#port.schedule(topic);
    return topic;
  }

  /** Drops a topic at once if no other node has heard of it. Such topics would add up while the bus is away. */
  #dropIfUnsent(topic: HeldTopic): void {
    if (!topic.isHeld && topic.ask === "members") this.#drop(topic);
  }

  #drop(topic: HeldTopic): void {
    for (const node of [...(topic.parts?.keys() ?? [])]) this.#removePart(topic, node);
    this.#topics.delete(topic.group);
    this.askedOnce.delete(topic);
    this.#port.budget.release(sizeOfTopic(topic.group));
    this.#port.cancel(topic);
    this.#port.listen(topic.group, false);
  }

  #apply(topic: HeldTopic, node: NodeId, { before, hasMore, members, version }: Change): void {
    if (version === 0) {
      this.#removePart(topic, node);
      return;
    }
    const known = topic.parts?.get(node);
    if (before !== 0 && known?.version !== before) {
      const key = `${node} ${topic.group}`;
      if (!this.#requested.has(key)) this.#check(node, topic);
      this.#requested.add(key);
      return;
    }
    const part = known ?? this.#addPart(topic, node);
    if (before === 0) part.unnamed = new Set(part.members.keys());
    part.version = version;
    for (const { meta, serial } of members) {
      part.unnamed?.delete(serial);
      this.#put(topic, node, part, serial, meta);
    }
    if (hasMore) return;
    for (const serial of part.unnamed ?? []) this.#put(topic, node, part, serial, undefined);
    part.unnamed = undefined;
  }

  #addPart(topic: HeldTopic, node: NodeId): Part {
    const part: Part = { version: 0, members: new Map(), unnamed: undefined };
    topic.parts ??= new Map();
    topic.parts.set(node, part);
    this.#topicsByNode.add(node, topic);
    return part;
  }

  #removePart(topic: HeldTopic, node: NodeId): void {
    const part = topic.parts?.get(node);
    if (part === undefined) return;
    for (const serial of part.members.keys()) this.#put(topic, node, part, serial, undefined);
    topic.parts?.delete(node);
    this.#topicsByNode.delete(node, topic);
  }

  #put({ group }: HeldTopic, node: NodeId, { members }: Part, serial: number, meta: Value | undefined): void {
    const before = members.get(serial);
    if (meta === undefined ? before === undefined : before?.equals(meta) === true) return;
    this.#port.budget.release(sizeOf(before));
    this.#port.budget.take(sizeOf(meta));
    if (meta === undefined) members.delete(serial);
    else members.set(serial, meta);
    this.#port.changed(group, node, serial, meta);
  }

  #answer(to: NodeId, group: string, ask: Ask): void {
    this.#scheduleOnce(`${ask} ${to} ${group}`, () => {
      const pending = this.#topics.get(group);
      // The next announcement must apply to the version in this answer.
      if (pending !== undefined && pending.announced !== pending.version) this.announce(pending);
      const topic = this.#topics.get(group);
      if (topic === undefined) this.#port.send(to, emptyChange(group));
      else if (ask === "members") this.#sendMembers(to, topic, 0, topic.members.keys(), "nothing");
      else this.#sendMembers(to, topic, topic.version, [], "nothing");
    });
  }

  /** Announces a topic's version again, in case its last announcement was lost. */
  #repeat(group: string, ask: Ask, checksParts: boolean): void {
    const topic = this.#topics.get(group);
    if (topic === undefined) {
      this.#port.send(undefined, emptyChange(group));
    } else if (topic.announced !== topic.version || topic.ask !== "nothing") {
      if (ASKS.indexOf(ask) > ASKS.indexOf(topic.ask)) topic.ask = ask;
    } else {
      if (ask !== "nothing") this.askedOnce.delete(topic);
      this.#sendMembers(undefined, topic, topic.version, [], ask);
    }
    if (topic !== undefined && checksParts)
      for (const node of topic.parts?.keys() ?? []) this.#check(node, topic);
  }

  #sendMembers(
    to: NodeId | undefined,
    topic: HeldTopic,
    from: number,
    serials: Iterable<number>,
    ask: Ask,
  ): void {
    const empty = emptyChange(topic.group);
    let before = from;
    let members: Change["members"][number][] = [];
    let bytes = 0;
    for (const serial of serials) {
      if (bytes >= FULL_MESSAGE_BYTES || members.length === MAX_MEMBERS_PER_MESSAGE) {
        // A version of its own, so that the loss of any message shows as a gap.
        const version = ++this.#lastVersion;
        this.#port.send(to, { ...empty, before, version, members, hasMore: true });
        [before, members, bytes] = [version, [], 0];
      }
      const meta = topic.members.get(serial);
      members.push({ serial, meta });
      bytes += meta?.size ?? 0;
    }
    this.#port.send(to, { ...empty, before, version: topic.version, members, ask });
  }

  #scheduleOnce(key: string, send: () => void): void {
    if (this.#queued.has(key)) return;
    this.#queued.add(key);
    const run = (): void => {
      this.#queued.delete(key);
      send();
    };
    this.#port.schedule({ run });
  }
}

/** Makes the next announcement replace the whole part. */
function forgetAnnounced(topic: HeldTopic): void {
  topic.announced = 0;
  topic.changed = undefined;
}

function emptyChange(group: string): Change {
  return { kind: "change", group, before: 0, version: 0, members: [], hasMore: false, ask: "nothing" };
}

function sizeOf(meta: Value | undefined): number {
  return meta === undefined ? 0 : MEMBER_BYTES + meta.metaBytes;
}

function sizeOfTopic(group: string): number {
  return TOPIC_BYTES + 2 * group.length;
}
