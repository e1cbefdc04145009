import { NoLeasesError, NoSuchNameError } from "../../kernel/errors/errors.ts";
import { nodeOfPid, type Pid } from "../../kernel/ids.ts";
import { ByteBudget } from "../../kernel/memory/byte-budget.ts";
import { exponentialBackoff } from "../../kernel/random.ts";
import { exposeGauges, sumOf } from "../../kernel/telemetry/gauges.ts";
import { monotonicNow } from "../../kernel/time/clock.ts";
import type { Value } from "../../kernel/values/value.ts";
import type { Caller } from "../../runtime/calls/caller.ts";
import { markNotStarted } from "../../runtime/calls/outcome.ts";
import { NotHolderError } from "../../runtime/calls/reply.ts";
import { remainderOf, Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { NodeCore } from "../core.ts";
import { checkName } from "../messaging/addressing.ts";
import type { Address, StrictNameAddress } from "../types.ts";
import { keyOf, type ScopedName } from "./key.ts";
import type { Leases } from "./leases.ts";
import { RETRY_MS } from "./limits.ts";

/** Sends to a pid, once the strict name has been resolved. */
interface PidMessaging {
  /** Returns false if the message is known to be undeliverable. */
  deliver(
    to: Pid,
    value: Value,
    from: Pid | undefined,
    span: string | undefined,
    holding: ScopedName,
  ): boolean;
  call(to: Pid, value: Value, caller: Caller, wait: WaitOptions, holding: ScopedName): Promise<unknown>;
}

interface QueuedMessage {
  readonly value: Value;
  readonly from: Pid | undefined;
  readonly span: string | undefined;
}

/** The memory overhead of one queued message. */
const QUEUED_BYTES = 192;

export function isStrict(to: Address): to is StrictNameAddress {
  return typeof to === "object" && to !== null && !("pid" in to) && "strictName" in to;
}

/** Sends messages and calls to the holder of a strict name. */
export class StrictMessaging {
  readonly #core: NodeCore;
  readonly #leases: Leases | undefined;
  readonly #messaging: PidMessaging;
  /** Messages that wait for the lookup of their recipient, by the key of the strict name. */
  readonly #queued = new Map<string, QueuedMessage[]>();
  readonly #budget: ByteBudget;

  constructor(core: NodeCore, leases: Leases | undefined, messaging: PidMessaging) {
    this.#core = core;
    this.#leases = leases;
    this.#messaging = messaging;
    this.#budget = new ByteBudget("outboundBytes", core.limits.outboundBytes);
    exposeGauges(core, (gauges) => {
      gauges.counts({ strictQueueBytes: this.#budget.used });
      gauges.holds({
        strictQueueBytes: sumOf(
          [...this.#queued.values()].flat(),
          ({ value }) => QUEUED_BYTES + value.bytes.length,
        ),
      });
    });
  }

  /** @throws InvalidArgumentError, NoLeasesError */
  check(address: StrictNameAddress, path: string): ScopedName {
    const name = checkName(this.#core.machine, address, "strictName", path);
    if (this.#leases === undefined) throw new NoLeasesError();
    return name;
  }

  /** @throws LimitExceededError if the outbound queue, or the queue of messages that wait for a lookup, is full */
  send(to: ScopedName, value: Value, from: Pid | undefined, span: string | undefined): void {
    const key = keyOf(to.scope, to.name);
    const queue = this.#queued.get(key);
    const holder = queue === undefined ? this.#cachedHolder(key) : undefined;
    if (holder !== undefined) {
      this.#deliver(holder, { value, from, span }, to);
      return;
    }
    const length = QUEUED_BYTES + value.bytes.length;
    // Unlike `hasRoom`, this refuses an oversized message even if nothing is queued.
    if (!this.#budget.allows(this.#budget.used + length))
      throw this.#budget.error("Too many messages are waiting for the lookup of a strict name");
    this.#budget.take(length);
    if (queue !== undefined) queue.push({ value, from, span });
    else {
      this.#queued.set(key, [{ value, from, span }]);
      void this.#lookUpAndSend(key, to);
    }
  }

  /** Calls the holder. Repeats the lookup until a holder accepts the call, the name has no holder, or the call times out. */
  async call(
    to: ScopedName,
    value: Value,
    caller: Caller,
    wait: WaitOptions,
  ): Promise<{ readonly pid: Pid; readonly value: unknown }> {
    const { clock, waits } = this.#core;
    const left = remainderOf(clock, wait);
    const key = keyOf(to.scope, to.name);
    let holder = this.#cachedHolder(key);
    for (let tries = 0; ; tries += 1) {
      let attempt: WaitOptions;
      try {
        if (tries > 0) {
          const timeoutMs = Math.min(exponentialBackoff(RETRY_MS, tries - 1), left().timeoutMs);
          await new Pause(waits, { ...left(), timeoutMs }).promise;
        }
        holder ??= (await this.#lookUp(key, left()))?.pid;
        if (holder === undefined)
          throw new NoSuchNameError(to.name, " It was looked up among the strict names.");
        attempt = left();
      } catch (error) {
        throw markNotStarted(error, wait.signal);
      }
      try {
        return { pid: holder, value: await this.#messaging.call(holder, value, caller, attempt, to) };
      } catch (error) {
        // Retry if the process is not the holder yet (its `register` has not returned), or has just lost the name.
        if (!(error instanceof NotHolderError)) throw error;
      }
      holder = undefined;
    }
  }

  async #lookUpAndSend(key: string, to: ScopedName): Promise<void> {
    const wait = { operation: "send", subject: to.name, timeoutMs: this.#core.limits.callMs };
    const holder = await this.#lookUp(key, wait).catch(() => undefined);
    const queue = this.#queued.get(key) ?? [];
    this.#queued.delete(key);
    for (const queued of queue) {
      this.#budget.release(QUEUED_BYTES + queued.value.bytes.length);
      if (holder === undefined) this.#core.counts.messages.undelivered += 1;
      else this.#deliverQueued(holder.pid, queued, to);
    }
  }

  /** Delivers a queued message. Its `send` has already returned, so a full outbox can only be counted, not thrown. */
  #deliverQueued(pid: Pid, queued: QueuedMessage, to: ScopedName): void {
    try {
      this.#deliver(pid, queued, to);
    } catch {
      this.#core.counts.messages.undelivered += 1;
    }
  }

  #deliver(pid: Pid, { from, span, value }: QueuedMessage, to: ScopedName): void {
    if (!this.#messaging.deliver(pid, value, from, span, to)) this.#core.counts.messages.undelivered += 1;
  }

  async #lookUp(key: string, wait: WaitOptions): Promise<{ readonly pid: Pid } | undefined> {
    if (this.#leases === undefined) throw new NoLeasesError();
    return this.#leases.lookup(key, wait);
  }

  /** Returns the cached holder, if the entry is younger than `ttlMs` and the holder's node is up. */
  #cachedHolder(key: string): Pid | undefined {
    const { clock, machine, self } = this.#core;
    const known = this.#leases?.known.get(key);
    if (this.#leases === undefined || known === undefined) return undefined;
    const { node, pid } = known.holder;
    const isHere = nodeOfPid(pid) === self;
    if (isHere) return this.#leases.isHeldHere(key) ? pid : undefined;
    const ageMs = monotonicNow(clock) - known.atMs;
    return ageMs < this.#leases.settings.ttlMs && machine.isUp(node) ? pid : undefined;
  }
}

/** A sleep: a wait that resolves instead of rejecting at its timeout. */
class Pause extends Wait<void> {
  override expire(): void {
    this.resolve();
  }
}
