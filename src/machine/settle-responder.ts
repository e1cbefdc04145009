import type { NodeId } from "../kernel/ids.ts";
import { MAX_RETRY_MS } from "../kernel/time/retry-delay.ts";
import type { TableMessage } from "./protocol.ts";

type SettleAsk = Extract<TableMessage, { kind: "settleAsk" }>;

/** Maximum unanswered requests that are remembered. Further ones are answered when they are repeated. */
const MAX_WAITING_ASKS = 4_096;

/** A request that is not repeated for this long has been abandoned. */
const ASK_TTL_MS = 2 * MAX_RETRY_MS;

interface SettleResponderPort {
  send(to: NodeId, message: TableMessage): void;
  hasApplied(want: SettleAsk["wants"][number]): boolean;
}

/** Tells peers in `settled()` when this node has applied their writes, so that they need not poll. */
export class SettleResponder {
  readonly #port: SettleResponderPort;
  readonly #waiting = new Map<string, { from: NodeId; ask: SettleAsk; askedAtMs: number }>();

  constructor(port: SettleResponderPort) {
    this.#port = port;
  }

  asked(from: NodeId, ask: SettleAsk, nowMs: number): void {
    const key = `${from} ${ask.request}`;
    this.#waiting.delete(key);
    if (!this.#tryAnswer(from, ask) && this.#waiting.size < MAX_WAITING_ASKS)
      this.#waiting.set(key, { from, ask, askedAtMs: nowMs });
  }

  tick(nowMs: number): void {
    for (const [key, { from, ask, askedAtMs }] of this.#waiting) {
      if (nowMs - askedAtMs >= ASK_TTL_MS || this.#tryAnswer(from, ask)) this.#waiting.delete(key);
    }
  }

  #tryAnswer(to: NodeId, { wants, request }: SettleAsk): boolean {
    if (!wants.every((want) => this.#port.hasApplied(want))) return false;
    this.#port.send(to, { kind: "settled", request });
    return true;
  }
}
