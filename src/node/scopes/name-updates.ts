import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { type Linked, LinkedList } from "../../kernel/collections/linked-list.ts";
import { NodeDownError, NoSuchNameError } from "../../kernel/errors/errors.ts";
import { countdown } from "../../kernel/time/clock.ts";
import { syncResult } from "../../kernel/user-code.ts";
import type { NameReader } from "../../machine/types.ts";
import type { Registration } from "../../resolve/types.ts";
import { expectRegistration, memoryOfRequest } from "../../runtime/machine-requests.ts";
import { stepOf, Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { NodeCore } from "../core.ts";
import { missingNameHint } from "../messaging/addressing.ts";
import { encodeMeta } from "./table-capacity.ts";

interface QueuedUpdate extends Linked<QueuedUpdate> {
  readonly key: string;
  /** Resolves when the update is the first of its queue. */
  turn?: Wait<void>;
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

  async run(name: string, change: (meta: unknown) => unknown, wait: WaitOptions): Promise<Registration> {
    const { clock, failures, requests, self, waits } = this.#core;
    const leftMs = countdown(clock, wait.timeoutMs);
    const left = () => stepOf(wait, Math.max(1, leftMs()));
    // Without `runWaiting`, so that an error from `change` keeps its own stack.
    const site = failures.capture();
    let queued: QueuedUpdate | undefined;
    try {
      // This loop terminates: each conflict means that another writer made progress, and there is a timeout.
      for (let isFirst = true; ; isFirst = false) {
        const current = this.#reader.whereis(name);
        if (current === undefined) break;
        // A queued update was admitted before, and must not be refused because of those behind it.
        const refusal = queued === undefined ? requests.rejectIfFull(wait) : undefined;
        if (refusal !== undefined) return refusal;
        // A write on this node normally takes effect at once, so it queues only after a conflict.
        if (current.node !== self || !isFirst) queued ??= this.#enqueue(`${current.node} ${name}`);
        if (queued?.older !== undefined) {
          try {
            queued.turn = new Wait<void>(waits, left()).chargeBytes(memoryOfRequest(name));
            await queued.turn.promise;
          } catch (error) {
            throw failures.explain(error, site, wait);
          }
          continue;
        }
        const meta = encodeMeta(this.#core, syncResult("change", change(current.meta)));
        const { revision } = current;
        const input = { kind: "updateName", scope: this.#scope, name, revision, meta } as const;
        try {
          const answer = await requests.submit(left(), (request) => ({ ...input, request }));
          if (answer.kind !== "conflict") return expectRegistration(answer);
        } catch (error) {
          // The queued updates would otherwise report only that the name has no holder.
          if (error instanceof NodeDownError)
            for (const { turn } of queued?.list ?? []) turn?.reject(new NodeDownError(current.node, "down"));
          throw failures.explain(error, site, wait);
        }
      }
    } finally {
      if (queued !== undefined) this.#dequeue(queued);
    }
    throw failures.explain(new NoSuchNameError(name, missingNameHint(this.#core, name, this.#scope)), site);
  }

  #enqueue(key: string): QueuedUpdate {
    const update = { key, older: undefined, newer: undefined, list: undefined };
    getOrCreate(this.#queues, key, () => new LinkedList<QueuedUpdate>()).push(update);
    return update;
  }

  #dequeue(update: QueuedUpdate): void {
    const { key, list } = update;
    list?.remove(update);
    if (list?.oldest === undefined) this.#queues.delete(key);
    else list.oldest.turn?.resolve();
  }
}
