import { type Cancel, type Clock, pause, within } from "../kernel/clock.ts";
import { messageOf } from "../kernel/errors.ts";
import type { Pid } from "../kernel/ids.ts";
import type { ByteLimit } from "../kernel/value-walk.ts";
import { expiryOf } from "../runtime/process.ts";
import type { HandlerContext, Process } from "../runtime/types.ts";
import { Absences } from "./absences.ts";
import type { Activation, ActivationHost } from "./activation.ts";
import { AlarmSearch, type AlarmSearchOwner } from "./alarm-search.ts";
import { ArrivedCall } from "./arrived-call.ts";
import { followFrom, type Probe } from "./circles.ts";
import type { Cluster } from "./cluster.ts";
import { groupOf, type HostMeta } from "./host-meta.ts";
import type { HostReport } from "./host-report.ts";
import {
  type Answer,
  CALL,
  type CallQuestion,
  CIRCLE,
  type CircleSearch,
  FIND,
  FULL,
  HAND,
  NO_METHOD,
  NOT_MINE,
  PROBE,
  type Question,
  REPORT,
  readQuestion,
  VALUE,
  WAKE,
} from "./messages.ts";
import { ObjectTable, type ObjectTableHost } from "./object-table.ts";
import { Ownership } from "./ownership.ts";
import { Placement } from "./placement.ts";
import { Refusals } from "./refusals.ts";
import { bitsOf, checkKey, keyOfText, SHARDS, shardOfObject, textOfKey } from "./shards.ts";
import { answerBy } from "./starting.ts";
import type { Key, ObjectRecord, ObjectStore } from "./store.ts";
import type { AnyDefinition, ObjectHost, StopReason } from "./types.ts";

/** Shards that change hands within this time are told to the others together. */
const TELL_MS = 2;
/** How long who leaves waits until the others stand in line. */
const LINE_MS = 500;
/** How often it is looked whether this node can run strict objects, and how long it may be without the bus. */
const LOOK_MS = 1_000;
const ALONE_MS = 10_000;
/** What a message has around the answer that it carries. */
const AROUND_BYTES = 16;
/** Calls wait in the lines of their objects, and not in that of the process that takes them. */
const CALLS_AT_ONCE = 1_000_000;

export interface HostSettings {
  readonly type: string;
  readonly definition: AnyDefinition;
  readonly store: ObjectStore | undefined;
  readonly maxObjects: number;
  readonly deployment: number;
}

/** One node's part in running the objects of a type. */
export class TypeHost implements ObjectHost, ObjectTableHost, AlarmSearchOwner {
  readonly cluster: Cluster;
  readonly definition: AnyDefinition;
  readonly store: ObjectStore | undefined;
  readonly maxObjects: number;
  readonly answer: ByteLimit;
  readonly object: ObjectTableHost["object"];
  readonly probe: Probe;
  readonly table: ObjectTable;
  readonly #settings: HostSettings;
  readonly #process: Process;
  readonly #ownership: Ownership;
  readonly #unwatch: () => void;
  readonly #closing = new AbortController();
  /** Nothing of these is begun any more, though the names still are this node's. */
  readonly #withdrawn = new Set<number>();
  /** States of shards that this node gives up, and is to have again at once. */
  readonly #staying = new Map<number, readonly (readonly [string, ObjectRecord])[]>();
  #closed: Promise<void> | undefined;
  #cancelTell: Cancel | undefined;
  readonly #placement: Placement;
  readonly #alarms: AlarmSearch | undefined;
  readonly #refusals = new Refusals();
  readonly #absences = new Absences();
  #rejoins: number;
  #isAble = true;

  constructor(cluster: Cluster, objects: Pick<ActivationHost, "object" | "probe">, settings: HostSettings) {
    this.cluster = cluster;
    this.definition = settings.definition;
    this.store = settings.store;
    this.maxObjects = settings.maxObjects;
    const { bytes, name } = cluster.message;
    this.answer = { name, bytes: bytes - AROUND_BYTES };
    this.object = (...given) => objects.object(...given);
    this.probe = objects.probe;
    this.#settings = settings;
    this.#placement = new Placement(settings.type);
    this.#rejoins = cluster.rejoins();
    this.table = new ObjectTable(this);
    this.#process = cluster.spawn((message, context) => this.#handle(readQuestion(message), context), {
      concurrency: CALLS_AT_ONCE,
      onNotice: (notice) => (notice.kind === "draining" ? this.close() : this.#ownership.noticed(notice)),
    });
    this.#ownership = new Ownership({
      cluster,
      type: settings.type,
      strict: settings.definition.strict === true,
      process: this.#process,
      onChanged: () => this.#tellSoon(),
      close: (shard, why, winner) => this.#close(shard, why, winner),
      onLost: (shard) => this.table.abort(shard),
      onClosed: (shard) => void this.#withdrawn.delete(shard),
      onReleased: (shard) => {
        const records = this.#staying.get(shard);
        this.#staying.delete(shard);
        if (records !== undefined) this.#take(shard, records);
      },
    });
    cluster.join(this.#group, this.#process, this.#meta());
    this.#unwatch = cluster.watch(this.#group, () => this.#assign());
    this.#assign();
    // The node may stop without having drained.
    void this.#process.exited.then(() => {
      this.#closing.abort();
      this.table.abandon();
    });
    if (this.definition.strict === true) void this.#watchOver();
    if (this.store !== undefined && this.definition.onAlarm !== undefined) {
      this.#alarms = new AlarmSearch(this, settings.type, this.store);
      void this.#alarms.run(this.#closing.signal);
    }
  }

  get owned(): readonly number[] {
    return this.#ownership.owned;
  }

  spawn(): Process {
    return this.cluster.spawn(() => undefined, {});
  }

  owns({ id }: Activation): boolean {
    return this.#ownership.owns(id.shard);
  }

  get clock(): Clock {
    return this.cluster.clock;
  }

  get assigned(): ReadonlySet<number> {
    return this.#ownership.assigned;
  }

  ownerOf(shard: number): Pid | undefined {
    return this.#placement.ownerOf(shard)?.pid;
  }

  onSearchFailed(error: unknown): void {
    this.#warn("The alarms of objects could not be read from their store. It is tried again.", error);
  }

  tokenOf(shard: number): bigint | undefined {
    return this.#ownership.tokenOf(shard);
  }

  leave(activation: Activation, why: StopReason): void {
    void this.table.end(activation, why);
  }

  /** Resolves when the process that runs it has ended, also by the stop of its node. */
  get closed(): Promise<unknown> {
    return this.#process.exited;
  }

  close(): Promise<void> {
    this.#closed ??= this.#leave();
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #group(): string {
    return groupOf(this.#settings.type);
  }

  #meta(): HostMeta {
    const owned = this.#ownership?.owned ?? [];
    return {
      shards: bitsOf(owned.filter((shard) => !this.#withdrawn.has(shard))),
      deployment: this.#settings.deployment,
      strict: this.definition.strict === true,
      isStored: this.store !== undefined,
      isAble: this.#isAble && !this.#closing.signal.aborted,
    };
  }

  /**
   * A node that cannot have strict names would keep shards from those that can. So would one without the bus: it has its leases, and
   * nobody reaches its objects. Never rejects.
   */
  async #watchOver(): Promise<void> {
    const { clock } = this.cluster;
    let reachedAtMs = clock.now().monotonicMs;
    let hasOthers = false;
    while (!this.#closing.signal.aborted) {
      await pause(clock, LOOK_MS, this.#closing.signal);
      const nowMs = clock.now().monotonicMs;
      if (this.cluster.isConnected()) {
        reachedAtMs = nowMs;
        hasOthers = this.cluster.hosts(this.#group).length > 1;
      }
      // Without other hosts nobody could do better.
      const isCutOff = hasOthers && nowMs - reachedAtMs >= ALONE_MS;
      const isAble = this.cluster.canLease() && !isCutOff;
      if (isAble === this.#isAble) continue;
      this.#isAble = isAble;
      this.#tell();
    }
  }

  #tellSoon(): void {
    this.#cancelTell ??= this.cluster.clock.after(TELL_MS, () => this.#tell());
  }

  #tell(): void {
    this.#cancelTell?.();
    this.#cancelTell = undefined;
    if (!this.#process.signal.aborted) this.cluster.update(this.#group, this.#process, this.#meta());
  }

  #assign(): void {
    const hosts = this.cluster.hosts(this.#group);
    if (this.#absences.note(hosts, (node) => this.cluster.isUp(node))) this.#readAnew();
    else this.#lookForRejoins();
    if (!this.#placement.update(hosts)) return;
    const own = Array.from({ length: SHARDS }, (_, shard) => shard).filter(
      (shard) => this.#placement.assignedTo(shard)?.pid === this.#process.pid,
    );
    this.#ownership.assign(new Set(own));
  }

  /**
   * 1. On both sides of a network split an object runs, and is changed on the other one last. 2. Its owner there leaves before the
   * sides meet. Nobody tells this node, whose next save would be refused. Strict objects run on one side only.
   */
  #readAnew(): void {
    this.#rejoins = this.cluster.rejoins();
    if (this.store === undefined || this.definition.strict === true) return;
    for (const shard of this.owned) {
      this.table.reload(shard);
      this.#alarms?.lookAgain(shard);
    }
  }

  /** Others may have lost this node that it has not lost itself. */
  #lookForRejoins(): void {
    if (this.cluster.rejoins() !== this.#rejoins) this.#readAnew();
  }

  #handle(question: Question, context: HandlerContext): Answer | Promise<Answer> {
    if (question[0] === HAND) {
      this.#take(question[1], question[2]);
      return [VALUE, undefined];
    }
    if (question[0] === REPORT) return [VALUE, this.#report()];
    if (question[0] === PROBE) return this.#search(question[1], question[2]);
    const { type } = this.#settings;
    const key = checkKey(question[1]);
    const shard = this.#shardOf(key);
    if (question[0] === FIND) {
      if (!this.#ownership.owns(shard) || this.#withdrawn.has(shard)) {
        const owner = this.#placement.ownerOf(shard);
        // Nobody has taken the shard yet.
        return owner?.pid === this.#process.pid ? [VALUE, undefined] : [NOT_MINE, shard];
      }
      return new Promise((resolve) => this.table.find({ type, key, shard }, (pid) => resolve([VALUE, pid])));
    }
    this.#lookForRejoins();
    if (question[2] === WAKE) {
      this.#start(shard, [key]);
      return [VALUE, undefined];
    }
    return this.#call(question, key, shard, context);
  }

  #call(question: CallQuestion, key: Key, shard: number, context: HandlerContext): Answer | Promise<Answer> {
    const [, , method, , , chain] = question;
    const { calls, reads = {} } = this.definition;
    const { type } = this.#settings;
    const isLeaving = this.#ownership.isClosing(shard) && (chain.length === 0 || this.#withdrawn.has(shard));
    const sendBack = (): Answer => [NOT_MINE, shard, this.#refusals.note(question)];
    if (isLeaving || this.#refusals.precede(question)) return sendBack();
    if (!this.#ownership.owns(shard)) {
      return new Promise((resolve) => {
        const tell = (isOwned: boolean): void =>
          resolve(isOwned ? this.#call(question, key, shard, context) : sendBack());
        const { mailbox } = this.cluster;
        if (!this.#ownership.want(shard, { isAwaited: context.isAwaited, tell }))
          resolve([FULL, "mailbox", mailbox]);
      });
    }
    const isCall = Object.hasOwn(calls, method);
    if (!isCall && !Object.hasOwn(reads, method))
      return [NO_METHOD, [...Object.keys(calls), ...Object.keys(reads)]];
    const text = textOfKey(key);
    const begin = chain.findIndex(([ofType, ofKey]) => ofType === type && ofKey === text);
    if (isCall && begin !== -1) return [CIRCLE, chain.slice(begin)];
    const { mailbox } = this.cluster;
    const expiresAtMs = expiryOf(context);
    const answerByMs = expiresAtMs && answerBy(expiresAtMs, this.clock.now().monotonicMs);
    const waits = { isAwaited: context.isAwaited, answerByMs };
    const call = new ArrivedCall(this.definition, question, waits, mailbox, sendBack);
    this.table.bring({ type, key, shard }, call);
    return call.answered;
  }

  #report(): HostReport {
    return { active: this.table.active, awaited: this.#ownership.awaited, failing: this.table.failing() };
  }

  #shardOf(key: Key): number {
    return shardOfObject(this.#settings.type, this.definition, key);
  }

  /** Who waits for whom, from an object of this node on. */
  async #search(key: Key, search: CircleSearch): Promise<Answer> {
    const shard = this.#shardOf(key);
    if (!this.#ownership.owns(shard)) return [NOT_MINE, shard];
    const activation = this.table.running({ type: this.#settings.type, key, shard });
    return [VALUE, activation && (await followFrom(activation, search, this.probe))];
  }

  async #close(shard: number, why: StopReason, winner: Pid | undefined): Promise<void> {
    const finishMs = await this.table.quiet(shard);
    this.#withdrawn.add(shard);
    this.#tellSoon();
    const records = await this.table.close(shard, why, finishMs);
    // A clash that is still open ends with this node's name, and its other owner would never hear of it.
    const rival = winner ?? this.#rivalOf(shard);
    if (records.length > 0 || rival !== undefined) await this.#passOn(shard, records, rival);
  }

  #rivalOf(shard: number): Pid | undefined {
    return this.definition.strict === true ? undefined : this.#placement.rivalOf(shard, this.#process.pid);
  }

  /** Whoever was to get a shard may have left meanwhile. If it is this node's again, it takes it when it has given it up. */
  async #passOn(
    shard: number,
    records: readonly (readonly [string, ObjectRecord])[],
    to = this.#placement.assignedTo(shard)?.pid,
  ): Promise<void> {
    if (to === this.#process.pid && this.#ownership.isClosing(shard))
      this.#staying.set(shard, [...(this.#staying.get(shard) ?? []), ...records]);
    else await this.#hand(shard, records, to);
  }

  /** Gives the states that are in no store to the node that gets the shard, or has it. */
  async #hand(
    shard: number,
    records: readonly (readonly [string, ObjectRecord])[],
    to: Pid | undefined,
  ): Promise<void> {
    if (to === undefined || to === this.#process.pid) return;
    for (const part of partsOf(records, this.cluster.message.bytes / 2)) {
      const question: Question = [HAND, shard, part];
      try {
        await this.cluster.call(to, question, { timeoutMs: this.cluster.callMs });
      } catch (error) {
        this.#warn(
          `${part.length} objects in memory did not arrive at the next node, and begin anew.`,
          error,
        );
      }
    }
  }

  /** With the states comes the shard: else whoever gets that would begin anew. */
  #take(shard: number, records: readonly (readonly [string, ObjectRecord])[]): void {
    const { type } = this.#settings;
    const tell = (isOwned: boolean): void => {
      if (!isOwned) {
        void this.#passOn(shard, records);
        return;
      }
      // Another node has changed them in their store meanwhile: the next call reads them anew.
      if (this.store !== undefined) this.table.reload(shard);
      this.#alarms?.lookAgain(shard);
      for (const [text, record] of records) {
        const key = keyOfText(text);
        this.table.take({ type, key, shard }, { ...record, state: new Uint8Array(record.state) });
        if (record.alarmMs !== undefined) this.#start(shard, [key]);
      }
    };
    if (!this.#ownership.want(shard, { isAwaited: () => true, tell })) tell(false);
  }

  /** Starts objects whose alarms were found in a shard: they ring by themselves. */
  wake(shard: number, keys: readonly Key[]): void {
    const here: Key[] = [];
    for (const key of keys) {
      try {
        const present = this.#shardOf(key);
        if (present === shard) here.push(key);
        else void this.#wakeElsewhere(present, key);
      } catch (error) {
        this.onSearchFailed(error);
      }
    }
    if (here.length > 0) this.#start(shard, here);
  }

  /** `together` has changed since the alarm was set. Never rejects: if it fails, the alarm is found again. */
  async #wakeElsewhere(shard: number, key: Key): Promise<void> {
    const owner = this.#placement.ownerOf(shard)?.pid;
    if (owner === undefined) return;
    const question: Question = [CALL, key, WAKE, new Uint8Array(), undefined, []];
    await this.cluster.call(owner, question, { timeoutMs: this.cluster.callMs }).catch(() => undefined);
  }

  #start(shard: number, keys: readonly Key[]): void {
    const { type } = this.#settings;
    const isAwaited = (): boolean => this.#ownership.owns(shard);
    const nothing = (): void => undefined;
    const tell = (isOwned: boolean): void => {
      if (!isOwned) return;
      for (const key of keys)
        this.table.bring({ type, key, shard }, { isAwaited, perform: nothing, refuse: nothing });
    };
    this.#ownership.want(shard, { isAwaited: () => true, tell });
  }

  async #leave(): Promise<void> {
    const { clock } = this.cluster;
    this.#closing.abort();
    this.#tell();
    const told = async (): Promise<void> => this.cluster.settled().catch(() => undefined);
    await within(clock, LINE_MS, told());
    await this.#ownership.leave("drained");
    this.#tell();
    this.cluster.leave(this.#group, this.#process);
    // A call may be on its way from somebody who had not heard of it. After the second time all of these have been answered.
    await told();
    await told();
    this.#cancelTell?.();
    this.#unwatch();
    this.#process.exit();
  }

  #warn(message: string, error: unknown): void {
    this.cluster.logger.warn({ object: this.#settings.type, error: messageOf(error) }, message);
  }
}

/** Not more bytes at once than a message may have. */
function* partsOf(
  records: readonly (readonly [string, ObjectRecord])[],
  bytes: number,
): Iterable<readonly (readonly [string, ObjectRecord])[]> {
  let part: (readonly [string, ObjectRecord])[] = [];
  let size = 0;
  for (const entry of records) {
    const entryBytes = entry[0].length * 3 + entry[1].state.length + 100;
    if (part.length > 0 && size + entryBytes > bytes) {
      yield part;
      part = [];
      size = 0;
    }
    part.push(entry);
    size += entryBytes;
  }
  if (part.length > 0 || records.length === 0) yield part;
}
