import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { type Linked, LinkedList } from "../../kernel/collections/linked-list.ts";
import { NodeDownError, NoSuchNameError, TimeoutError } from "../../kernel/errors/errors.ts";
import { countdown } from "../../kernel/time/clock.ts";
import { syncResult } from "../../kernel/user-code.ts";
import type { Value } from "../../kernel/values/value.ts";
import type { NameReader } from "../../machine/types.ts";
import type { Registration } from "../../resolve/types.ts";
import { expectRegistration, memoryOfRequest } from "../../runtime/machine-requests.ts";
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

interface QueuedUpdate extends Linked<QueuedUpdate> {
  readonly key: string;
  readonly change: Change;
  readonly wait: WaitOptions;
  readonly leftMs: () => number;
  /** True during a write that changes nothing. Such a write keeps the revision, so the next update need not wait for it. */
  isOverlappable?: boolean;
  /** Resolves when the update may write, or with its result if it was part of a shared write. */
  turn?: Wait<Registration | undefined>;
}

/**
 * Runs the `update` calls of one scope. Of all writes that are computed from one revision only one succeeds, so the updates of a
 * name take turns. Each queued update counts against `limits.pendingRequests`.
 */
export class NameUpdates {
  readonly #core: NodeCore;
  readonly #scope: string;
  readonly #reader: NameReader;
  /** By the holder's node and the name, so that a former holder that hangs does not delay updates of the new one. */
  readonly #queues = new Map<string, LinkedList<QueuedUpdate>>();

  constructor(core: NodeCore, scope: string, reader: NameReader) {
    this.#core = core;
    this.#scope = scope;
    this.#reader = reader;
  }

  async run(name: string, change: Change, wait: WaitOptions): Promise<Registration> {
    const { clock, failures, requests, self, waits } = this.#core;
    const leftMs = countdown(clock, wait.timeoutMs);
    const left = () => stepOf(wait, Math.max(1, leftMs()));
    // Without `runWaiting`, so that an error from `change` keeps its own stack.
    const site = failures.capture();
    let queued: QueuedUpdate | undefined;
    try {
      // This loop terminates: each conflict means that another writer made progress, and there is a timeout.
      for (let writes = 0; ; ) {
        const current = this.#reader.whereis(name);
        if (current === undefined) break;
        // A queued update was admitted before, and must not be refused because of those behind it.
        const refusal = queued === undefined ? requests.rejectIfFull(wait) : undefined;
        if (refusal !== undefined) return refusal;
        // A write on this node normally takes effect at once, so it queues only after a conflict.
        if (current.node !== self || writes > 0)
          queued ??= this.#enqueue(`${current.node} ${name}`, change, wait, leftMs);
        if (queued !== undefined && !mayWrite(queued)) {
          try {
            queued.turn = new Wait<Registration | undefined>(waits, left()).chargeBytes(
              memoryOfRequest(name),
            );
            const shared = await queued.turn.promise;
            if (shared !== undefined) return shared;
          } catch (error) {
            throw failures.explain(error, site, wait);
          }
          continue;
        }
        const meta = this.#apply(change, current.meta);
        writes += 1;
        if (queued !== undefined && writes <= MAX_OVERLAPPING_WRITES)
          this.#overlapIfUnchanged(name, queued, meta);
        try {
          const answer = await this.#write(current, meta, left());
          if (answer.kind !== "conflict") return expectRegistration(answer);
        } catch (error) {
          failQueueIfDown(queued, error);
          throw failures.explain(withConflictHint(error, writes - 1, wait), site, wait);
        } finally {
          if (queued !== undefined) queued.isOverlappable = false;
        }
      }
    } finally {
      if (queued !== undefined) void this.#dequeue(name, queued);
    }
    throw failures.explain(new NoSuchNameError(name, missingNameHint(this.#core, name, this.#scope)), site);
  }

  #apply(change: Change, meta: unknown): Value {
    return encodeMeta(this.#core, syncResult("change", change(meta)));
  }

  #overlapIfUnchanged(name: string, update: QueuedUpdate, meta: Value): void {
    update.isOverlappable = this.#reader.visible(name)[0]?.meta.equals(meta) === true;
    if (update.isOverlappable) update.newer?.turn?.resolve(undefined);
  }

  #write({ name, revision }: Registration, meta: Value, wait: WaitOptions) {
    const input = { kind: "updateName", scope: this.#scope, name, revision, meta } as const;
    return this.#core.requests.submit(wait, (request) => ({ ...input, request }));
  }

  #enqueue(key: string, change: Change, wait: WaitOptions, leftMs: () => number): QueuedUpdate {
    const update = { key, change, wait, leftMs, older: undefined, newer: undefined, list: undefined };
    getOrCreate(this.#queues, key, () => new LinkedList<QueuedUpdate>()).push(update);
    return update;
  }

  /**
   * The first update keeps its place during shared writes, so that they depend on no caller's signal. Watchers see only the result
   * of a shared write, so updates share one only after waiting for half of their timeout.
   */
  async #dequeue(name: string, update: QueuedUpdate): Promise<void> {
    while (update.older === undefined && isLate(update.newer)) {
      const current = this.#reader.whereis(name);
      if (current === undefined) break;
      await this.#writeShared(current, update);
    }
    const { key, list } = update;
    list?.remove(update);
    if (list?.oldest === undefined) this.#queues.delete(key);
    else list.oldest.turn?.resolve(undefined);
  }

  /** Applies the updates behind `first` in order, and writes the result. After a conflict, they stay queued. */
  async #writeShared(current: Registration, first: QueuedUpdate): Promise<void> {
    const results: { turn: QueuedUpdate["turn"]; meta?: Value; error?: unknown }[] = [];
    let last: Value | undefined;
    let timeoutMs = 1;
    for (
      let next = first.newer;
      next !== undefined && results.length < MAX_UPDATES_PER_WRITE;
      next = next.newer
    ) {
      const { change, leftMs, turn } = next;
      if (turn?.settled !== false) continue;
      timeoutMs = Math.max(timeoutMs, leftMs());
      try {
        last = this.#apply(change, last === undefined ? current.meta : last.get());
        results.push({ turn, meta: last });
      } catch (error) {
        // An error that depends on earlier updates counts only once those are written.
        if (last === undefined) turn.reject(error);
        results.push({ turn, error });
      }
    }
    if (last === undefined) return;
    try {
      const answer = await this.#write(current, last, {
        ...stepOf(first.wait, timeoutMs),
        signal: undefined,
      });
      if (answer.kind === "conflict") return;
      for (const { error, meta, turn } of results) {
        if (meta === undefined) turn?.reject(error);
        else turn?.resolve({ ...expectRegistration(answer), meta: meta.get() });
      }
    } catch (error) {
      for (const { turn } of results) turn?.reject(error);
      failQueueIfDown(first, error);
    }
  }
}

/** The oldest update is not overlappable during a shared write, so no update of that write can be woken and applied twice. */
function mayWrite({ list, older }: QueuedUpdate): boolean {
  return older === undefined || (older.isOverlappable === true && list?.oldest?.isOverlappable === true);
}

function withConflictHint(error: unknown, conflicts: number, wait: WaitOptions): unknown {
  if (!(error instanceof TimeoutError) || conflicts < MANY_CONFLICTS) return error;
  const hint = ` It conflicted ${conflicts} times with other updates. Send the change to the holder, and let it call update().`;
  return new TimeoutError(formatOperation(wait), wait.timeoutMs, error.lagging, hint);
}

function isLate(update: QueuedUpdate | undefined): boolean {
  return update?.turn?.settled === false && update.leftMs() < update.wait.timeoutMs / 2;
}

/** The queued updates would otherwise report only that the name has no holder. */
function failQueueIfDown(first: QueuedUpdate | undefined, error: unknown): void {
  if (error instanceof NodeDownError) for (const { turn } of first?.list ?? []) turn?.reject(error);
}
