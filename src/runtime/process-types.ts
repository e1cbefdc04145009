import type { Notice } from "../global/types.ts";
import type { ByteBudget } from "../kernel/byte-budget.ts";
import type { ExitReason } from "../kernel/exit-reason.ts";
import type { CallbackName, Callbacks } from "./callbacks.ts";
import type { RunQueue } from "./run-queue.ts";
import type { Handler, Process } from "./types.ts";

export interface ProcessSettings {
  readonly handler: Handler | undefined;
  readonly concurrency: number;
  readonly mailbox: number;
  readonly onError: "continue" | "exit";
  readonly onNotice: ((notice: Notice, context: { readonly self: Process }) => void) | undefined;
  /** Names the handler in warnings, where its pid would say nothing. `"internal"`: its callbacks are never reported as slow. */
  readonly describe?: (() => CallbackName) | "internal";
}

/** What a process needs of its node. */
export interface ProcessHost<P> {
  readonly runQueue: RunQueue;
  readonly inbound: ByteBudget;
  readonly mailboxBytes: number;
  readonly callbacks: Callbacks;
  nowMs(): number;
  after(delayMs: number, run: () => void): void;
  /** It has ended: everybody else must hear of it. */
  ended(process: P, reason: ExitReason): void;
  /** The handler failed on a message that nobody waits for an answer to, or `onNotice` failed. */
  failed(process: P, error: unknown): void;
  /** Messages that were never handled. */
  undelivered(messages: number): void;
  /** A call was not begun, because its caller had given up. */
  expired(): void;
  /** A call was refused, because it would have been answered too late. */
  shed(process: P): void;
  mailboxFull(process: P, limit: string, allowed: number): void;
  checkReason(reason: ExitReason): ExitReason;
  /** Tells of leases that have run out. Users' code may run, and this process end. */
  beforeHandler(): void;
  /** By which it holds that strict name now. */
  tokenOf(process: P, strictKey: string): bigint | undefined;
}
