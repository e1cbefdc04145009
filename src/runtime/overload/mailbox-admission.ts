import { ALWAYS_IDLE } from "../../kernel/time/clock.ts";
import type { ReplyTo } from "../calls/reply.ts";
import type { Delivery } from "../processes/delivery.ts";
import { EXPIRED, type Mailbox, SWEEP_MS } from "../processes/mailbox.ts";
import type { ProcessHost, ProcessSettings } from "../processes/process-types.ts";
import { LoadShedder } from "./load-shedder.ts";

interface Receiver {
  readonly settings: ProcessSettings;
  readonly isInternal: boolean;
  readonly started: number;
  readonly blockedSinceMs: number | undefined;
  handling(): number;
  isBehindAsync(): boolean;
}

/** Decides what an overloaded process refuses: messages that do not fit in its mailbox, and calls that it would answer too late. */
export class MailboxAdmission<P extends Receiver> {
  readonly #host: ProcessHost<P>;
  readonly #process: P;
  /** Created when a call first has to wait. */
  #shedder: LoadShedder | undefined;
  /** The value of `started` that was last reported to the load shedder. */
  #measured = 0;
  #nextSweep: { cancel(): void } | undefined;

  constructor(host: ProcessHost<P>, process: P) {
    this.#host = host;
    this.#process = process;
  }

  /** Slow path for a mailbox that is filling up. Returns false if it is full: the message is then dropped or the call refused. */
  makeRoom(mailbox: Mailbox, delivery: Delivery): boolean {
    const { inbound, mailboxBytes } = this.#host;
    if (this.#process.handling() < this.#process.settings.concurrency) this.#host.runQueue.extendBudget();
    if (mailbox.limitReached(delivery, mailboxBytes) === undefined) return true;
    // Calls mostly expire in arrival order, so scan the queue only if the first call has expired.
    if (mailbox.first?.reply?.isAbandoned(this.#host.nowMs()) === true) this.#removeExpired(mailbox);
    let limit = mailbox.limitReached(delivery, mailboxBytes);
    if (limit === "inboundBytes")
      this.#host.stuck.makeRoom(this.#process.blockedSinceMs ?? this.#host.nowMs(), () => {
        limit = mailbox.limitReached(delivery, mailboxBytes);
        return limit !== "inboundBytes";
      });
    if (limit === undefined) return true;
    const allowed =
      limit === "mailbox"
        ? this.#process.settings.mailbox
        : { mailboxBytes, inboundBytes: inbound }[limit].bytes;
    mailbox.noteDropped();
    const isBehindAsync = limit !== "inboundBytes" && this.#process.isBehindAsync();
    delivery.reply?.fail({ cause: "mailboxFull", limit, allowed, isBehindAsync });
    this.#host.mailboxFull(this.#process, limit, allowed, delivery, isBehindAsync);
    return false;
  }

  /** Drops the oldest messages, and refuses the calls among them, until only `keptBytes` are queued. */
  dropOldest(mailbox: Mailbox, keptBytes: number): void {
    const failure = {
      cause: "mailboxFull",
      limit: "inboundBytes",
      allowed: this.#host.inbound.bytes,
    } as const;
    let dropped = 0;
    // A send that a drain has refused is on its way back.
    while (mailbox.queuedBytes > keptBytes && mailbox.first?.isRefused !== true) {
      const delivery = mailbox.first as Delivery;
      mailbox.dropFirst();
      if (delivery.reply !== undefined) {
        delivery.reply.fail(failure);
        this.#host.mailboxFull(this.#process, failure.limit, failure.allowed, delivery, false);
      } else if (delivery !== EXPIRED) dropped += 1;
    }
    this.#host.undelivered(dropped, "mailboxFull", this.#process);
  }

  /** Returns false, and refuses the call, if it would wait too long. */
  admits(mailbox: Mailbox, delivery: Delivery, reply: ReplyTo): boolean {
    // Rollcall's own processes only forward calls. The queues of objects have their own load shedders.
    if (this.#process.isInternal) return true;
    const { calls, length } = mailbox;
    const isBusy = length > 0 || this.#process.handling() >= this.#process.settings.concurrency;
    if (isBusy) this.#shedder ??= new LoadShedder();
    if (length === 0) this.#shedder?.filled(this.#host.nowMs());
    const hasTime = this.#host.runQueue.admits(reply);
    const isAdmitted =
      hasTime &&
      (!isBusy || this.#shedder?.admits(reply, this.#host.nowMs(), calls, length - calls) === true);
    if (!isAdmitted) this.#shed(delivery, reply, hasTime && this.#process.isBehindAsync());
    else if (isBusy) this.#sweepLater(mailbox);
    return isAdmitted;
  }

  /** True if the call at the front of the mailbox may start. Otherwise it has been refused or has expired. */
  mayBegin(mailbox: Mailbox, delivery: Delivery, reply: ReplyTo): boolean {
    const nowMs = this.#host.nowMs();
    const shedder = this.#shedder;
    const parallel = this.#process.handling() + 1;
    let mayBegin = !this.#expire(reply, nowMs);
    if (mayBegin && !this.#process.isInternal) {
      const isInTime = shedder?.mayBegin(reply, nowMs, parallel, mailbox.length) !== false;
      mayBegin = isInTime && this.#host.runQueue.mayBegin(reply);
      if (!mayBegin) {
        this.#host.runQueue.skipped(reply);
        this.#shed(delivery, reply, !isInTime && this.#process.isBehindAsync());
      }
    }
    if (mayBegin || mailbox.calls === 0) this.#measure(mailbox, nowMs);
    return mayBegin;
  }

  /** Cancels the sweep, whose timer would keep an ended process and its handler's data in memory. */
  close(): void {
    this.#nextSweep?.cancel();
  }

  #measure(mailbox: Mailbox, nowMs: number): void {
    this.#shedder?.started(
      nowMs,
      this.#process.started - this.#measured,
      Math.max(1, this.#process.handling()),
    );
    this.#measured = this.#process.started;
    if (mailbox.calls === 0) this.#shedder?.emptied(nowMs);
  }

  #shed(delivery: Delivery, reply: ReplyTo, isBehindAsync: boolean): void {
    const allowed = Math.ceil(reply.timeoutMs);
    reply.fail({ cause: "mailboxFull", limit: "timeoutMs", allowed, isBehindAsync });
    this.#host.shed(this.#process, delivery, isBehindAsync);
  }

  /** Returns true, and counts the call as expired, if its caller has given up. */
  #expire(reply: ReplyTo, nowMs: number): boolean {
    if (reply.begin(nowMs)) return false;
    this.#shedder?.expired(reply, nowMs);
    this.#host.runQueue.skipped(reply);
    this.#host.expired();
    return true;
  }

  #removeExpired(mailbox: Mailbox): void {
    const nowMs = this.#host.nowMs();
    mailbox.remove(({ reply }) => reply !== undefined && this.#expire(reply, nowMs));
  }

  #sweepLater(mailbox: Mailbox): void {
    if (this.#nextSweep !== undefined) return;
    const sweep = (): void => {
      this.#nextSweep = undefined;
      if (mailbox.calls === 0) return;
      this.#removeExpired(mailbox);
      // Measure here too, because behind many one-way messages a call may never reach the front.
      if (this.#process.started > this.#measured || mailbox.calls === 0)
        this.#measure(mailbox, this.#host.nowMs());
      this.#sweepLater(mailbox);
    };
    this.#nextSweep = this.#host.after(SWEEP_MS, sweep, ALWAYS_IDLE);
  }
}
