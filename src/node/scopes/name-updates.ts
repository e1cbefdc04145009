import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { type Linked, LinkedList } from "../../kernel/collections/linked-list.ts";
import { NodeDownError, NoSuchNameError, TimeoutError } from "../../kernel/errors/errors.ts";
import type { Pid } from "../../kernel/ids.ts";
import { countdown } from "../../kernel/time/clock.ts";
import { syncResult } from "../../kernel/user-code.ts";
import type { Value } from "../../kernel/values/value.ts";
import type { NameReader } from "../../machine/types.ts";
import type { Registration } from "../../resolve/types.ts";
import { expectRegistration, memoryOfRequest, type SuccessAnswer } from "../../runtime/machine-requests.ts";
import { formatOperation, stepOf, Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { NodeCore } from "../core.ts";
import { missingNameHint } from "../messaging/addressing.ts";
import { encodeMeta } from "./table-capacity.ts";

/** Limits the work that one conflict wastes, and the time for which `change` functions block the event loop. */
const MAX_UPDATES_PER_WRITE = 1_000;

/** After this many conflicts an update writes alone, so that a busy writer on another node cannot make the whole queue repeat. */
const MAX_OVERLAPPING_WRITES = 3;

/** A timeout after this many conflicts is blamed on the other writers. */
const MANY_CONFLICTS = 8;

type Change = (meta: unknown) => unknown;

interface Update extends Linked<Update> {
  readonly name: string;
  readonly change: Change;
  readonly wait: WaitOptions;
  readonly leftMs: () => number;
  writes: number;
  /** The holder that has yet to answer this update's write, which may be a shared one. */
  sentTo?: Registration | undefined;
  /** True during a write that changes nothing. Such a write keeps the revision, so the next update need not wait for it. */
  isOverlappable?: boolean;
  /** Resolves when the update may write, or with its result if it was part of a shared write. */
  turn?: Wait<Registration | undefined>;
  /** True while an update that was called on the holder's node waits for its first turn. */
  isOwn?: boolean;
  /** A write that began before the update's turn. */
  earlyWrite?: Promise<SuccessAnswer> | undefined;
}

/**
 * Runs the `update` calls of one scope. Of all writes that are computed from one revision only one succeeds, so the updates of a
 * name take turns. Each queued update counts against `limits.pendingRequests`.
 */
export class NameUpdates {
  readonly #core: NodeCore;
  readonly #scope: string;
  readonly #reader: NameReader;
  /** By name alone, so that updates keep their order when the name moves. */
  readonly #queues = new Map<string, LinkedList<Update>>();

  constructor(core: NodeCore, scope: string, reader: NameReader) {
    this.#core = core;
    this.#scope = scope;
    this.#reader = reader;
  }

  async run(name: string, change: Change, wait: WaitOptions): Promise<Registration> {
    const { clock, failures, requests } = this.#core;
    const leftMs = countdown(clock, wait.timeoutMs);
    // Without `runWaiting`, so that an error from `change` keeps its own stack.
    const site = failures.capture();
    const update: Update = {
      name,
      change,
      wait,
      leftMs,
      writes: 0,
      older: undefined,
      newer: undefined,
      list: undefined,
    };
    try {
      // This loop terminates: each conflict means that another writer made progress, and there is a timeout.
      for (;;) {
        const current = this.#reader.whereis(name);
        if (current === undefined) break;
        // A queued update was admitted before, and must not be refused because of those behind it.
        const refusal = update.list === undefined ? requests.rejectIfFull(wait) : undefined;
        if (refusal !== undefined) return refusal;
        if (this.#queues.has(name)) this.#enqueue(update);
        if (!mayWrite(update, current)) {
          const stopGuarding = this.#guardWait(update, current);
          try {
            update.turn = new Wait<Registration | undefined>(this.#core.waits, nextStep(update));
            const shared = await update.turn.chargeBytes(memoryOfRequest(name)).promise;
            if (shared !== undefined) return shared;
          } catch (error) {
            throw failures.explain(error, site, wait);
          } finally {
            stopGuarding();
          }
          if (update.earlyWrite === undefined) continue;
        }
        const write = update.earlyWrite ?? this.#writeAlone(update, current);
        try {
          const answer = await write;
          if (answer.kind !== "conflict") return expectRegistration(answer);
        } catch (error) {
          this.#failQueueIfDown(update, error);
          throw failures.explain(withConflictHint(error, update.writes - 1, wait), site, wait);
        } finally {
          update.isOverlappable = false;
          update.sentTo = undefined;
          update.earlyWrite = undefined;
        }
      }
    } finally {
      if (update.list !== undefined) void this.#dequeue(update);
    }
    throw failures.explain(new NoSuchNameError(name, missingNameHint(this.#core, name, this.#scope)), site);
  }

  /**
   * Writes the waiting updates of a local holder now, so that a command that replaces or ends its registration cannot overtake them.
   *
   * @param pid the only holder that the command affects, if it has one
   */
  writeOwn(name: string, pid?: Pid): void {
    if (this.#queues.size === 0) return;
    let first = this.#queues.get(name)?.newest;
    if (!first?.isOwn || (pid !== undefined && this.#reader.whereis(name)?.pid !== pid)) return;
    while (first.older?.isOwn) first = first.older;
    for (; first !== undefined; first = first.newer) this.#writeEarly(first);
  }

  #writeEarly(update: Update): void {
    const current = this.#reader.whereis(update.name);
    const isWaiting = update.isOwn && update.sentTo === undefined;
    update.isOwn = false;
    if (!isWaiting || current?.node !== this.#core.self) return;
    update.earlyWrite = new Promise((resolve) => resolve(this.#writeAlone(update, current)));
    // `run` does not await it if the turn has just been rejected.
    update.earlyWrite.catch(() => {});
    update.turn?.resolve(undefined);
  }

  /** Keeps a local holder's exit, or a former holder that hangs, from failing a waiting update. Returns a function to stop that. */
  #guardWait(update: Update, current: Registration): () => void {
    const { clock, machine, processes } = this.#core;
    const holder = update.turn === undefined && update.writes === 0 ? processes.find(current.pid) : undefined;
    const writeEarly = () => this.#writeEarly(update);
    update.isOwn = holder !== undefined;
    holder?.onEnd(writeEarly);
    const former = update.list?.oldest?.sentTo;
    let cancelTimer: (() => void) | undefined;
    if (former !== undefined && former.node !== current.node) {
      const isSuspect = machine.nodes().some(({ id, state }) => id === former.node && state === "suspect");
      cancelTimer = clock.after(isSuspect ? 0 : update.leftMs() / 2, () => this.#pass(update.name, former));
    }
    return () => {
      update.isOwn = false;
      holder?.offEnd(writeEarly);
      cancelTimer?.();
    };
  }

  /** Lets the queue go on without the writes that a former holder has not answered. They may have been applied, so they still wait. */
  #pass(name: string, former: Registration): void {
    for (const update of this.#queues.get(name) ?? []) {
      // Not by node, because the name may have moved back there.
      if (update.sentTo?.revision !== former.revision) return;
      this.#remove(update);
    }
  }

  #apply(change: Change, meta: unknown): Value {
    return encodeMeta(this.#core, syncResult("change", change(meta)));
  }

  #writeAlone(update: Update, current: Registration): Promise<SuccessAnswer> {
    const meta = this.#apply(update.change, current.meta);
    update.writes += 1;
    update.sentTo = current;
    const { answer, isPending } = this.#write(current, meta, nextStep(update));
    // A write on this node normally takes effect at once, and then the next update need not wait.
    if (!isPending) return answer;
    this.#enqueue(update);
    update.isOverlappable =
      update.writes <= MAX_OVERLAPPING_WRITES &&
      this.#reader.visible(update.name)[0]?.meta.equals(meta) === true;
    if (update.isOverlappable) wake(update.newer);
    return answer;
  }

  #write({ name, revision }: Registration, meta: Value, wait: WaitOptions) {
    const { requests, waits } = this.#core;
    let id = 0;
    const answer = requests.submit(wait, (request) => {
      id = request;
      return { kind: "updateName", scope: this.#scope, name, revision, meta, request };
    });
    return { answer, isPending: waits.open.get(id) !== undefined };
  }

  #enqueue(update: Update): void {
    if (update.list === undefined)
      getOrCreate(this.#queues, update.name, () => new LinkedList<Update>()).push(update);
  }

  #remove(update: Update): void {
    const { list, name } = update;
    list?.remove(update);
    if (list?.size === 0) this.#queues.delete(name);
    else wake(list?.oldest);
  }

  /**
   * The first update keeps its place during shared writes, so that they depend on no caller's signal. Watchers see only the result
   * of a shared write, so updates share one only after waiting for half of their timeout.
   */
  async #dequeue(update: Update): Promise<void> {
    while (update.older === undefined && isLate(update.newer)) {
      const current = this.#reader.whereis(update.name);
      if (current === undefined) break;
      await this.#writeShared(current, update);
    }
    this.#remove(update);
  }

  /** Applies the updates behind `first` in order, and writes the result. After a conflict, they stay queued. */
  async #writeShared(current: Registration, first: Update): Promise<void> {
    const results: { update: Update; meta?: Value; error?: unknown }[] = [];
    let last: Value | undefined;
    let timeoutMs = 1;
    for (
      let next = first.newer;
      next !== undefined && results.length < MAX_UPDATES_PER_WRITE;
      next = next.newer
    ) {
      const { change, leftMs, turn } = next;
      // An update that is writing alone may still conflict, so those behind it must wait.
      if (turn?.settled !== false) break;
      timeoutMs = Math.max(timeoutMs, leftMs());
      try {
        last = this.#apply(change, last === undefined ? current.meta : last.get());
        results.push({ update: next, meta: last });
      } catch (error) {
        // An error that depends on earlier updates counts only once those are written.
        if (last === undefined) turn.reject(error);
        results.push({ update: next, error });
      }
    }
    if (last === undefined) return;
    first.sentTo = current;
    for (const { update } of results) update.sentTo = current;
    try {
      const wait = { ...stepOf(first.wait, timeoutMs), signal: undefined };
      const answer = await this.#write(current, last, wait).answer;
      for (const { error, meta, update } of results) {
        if (answer.kind === "conflict") {
          update.sentTo = undefined;
          // The queue has passed this write, and will give it no turn.
          if (update.list === undefined) wake(update);
        } else if (meta === undefined) update.turn?.reject(error);
        else update.turn?.resolve({ ...expectRegistration(answer), meta: meta.get() });
      }
    } catch (error) {
      for (const { update } of results) update.turn?.reject(error);
      this.#failQueueIfDown(first, error);
    }
  }

  /** The queued updates would otherwise report only that the name has no holder. */
  #failQueueIfDown({ list, name }: Update, error: unknown): void {
    if (error instanceof NodeDownError && this.#reader.whereis(name) === undefined)
      for (const { turn } of list ?? []) turn?.reject(error);
  }
}

function mayWrite({ list, older }: Update, { pid }: Registration): boolean {
  const overlaps = (update?: Update) => update?.isOverlappable === true && update.sentTo?.pid === pid;
  return older === undefined || (overlaps(older) && overlaps(list?.oldest));
}

/** An update in a shared write keeps waiting, or it would be applied twice. */
function wake(update: Update | undefined): void {
  if (update?.sentTo === undefined) update?.turn?.resolve(undefined);
}

function nextStep({ leftMs, wait }: Update): WaitOptions {
  return stepOf(wait, Math.max(1, leftMs()));
}

function withConflictHint(error: unknown, conflicts: number, wait: WaitOptions): unknown {
  if (!(error instanceof TimeoutError) || conflicts < MANY_CONFLICTS) return error;
  const hint = ` It conflicted ${conflicts} times with other updates. Send the change to the holder, and let it call update().`;
  return new TimeoutError(formatOperation(wait), wait.timeoutMs, error.lagging, hint);
}

function isLate(update: Update | undefined): boolean {
  return update?.turn?.settled === false && update.leftMs() < update.wait.timeoutMs / 2;
}
