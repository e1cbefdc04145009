import { pause } from "../../../kernel/time/clock.ts";
import { monotonicMs, systemClock } from "../clock-and-random.ts";
import type { ChannelView } from "./channel-types.ts";

/** How often a push that waits for its client checks again. The delay doubles while the client reads nothing. */
const RECHECK_MS = { first: 2, last: 250 } as const;

/** What one run of `join` and the work that it starts have in common: a signal, and pushes that wait for the verdict and the client. */
export class JoinScope {
  /** True from when `join` returns true until a later run does. */
  hasAgreed = false;
  /** The JSON of the last `track` before the verdict. */
  meta: string | undefined;
  readonly #channel: ChannelView;
  #phase: "held" | "open" | "aborted" = "held";
  // The remaining fields are created on demand, to keep idle clients small.
  #stopping: AbortController | undefined;
  /** Pushes that a refused client must not see. */
  #held: [event: string, json: string][] | undefined;
  #heldBytes = 0;
  #room: Promise<void> | undefined;

  constructor(channel: ChannelView) {
    this.#channel = channel;
  }

  get signal(): AbortSignal {
    this.#stopping ??= new AbortController();
    if (this.#phase === "aborted") this.#stopping.abort();
    return this.#stopping.signal;
  }

  /** @returns a promise if the application should wait before its next push */
  push(event: string, json: string): Promise<void> | undefined {
    const bytes = Buffer.byteLength(json);
    if (this.#phase === "held") {
      this.#held ??= [];
      this.#held.push([event, json]);
      this.#heldBytes += bytes;
    } else if (this.hasAgreed) this.#channel.push(event, json);
    // A loop of pushes that ignores the signal must not block the event loop.
    if (this.#phase === "aborted") return new Promise((resolve) => systemClock().endOfTurn(resolve));
    // `join` itself cannot wait for a client that gets nothing yet.
    if (!this.hasAgreed || this.#hasRoom(bytes)) return undefined;
    this.#room ??= this.#waitForRoom(bytes);
    return this.#room;
  }

  /** Sends the held pushes. */
  open(): void {
    if (this.#phase !== "held") return;
    this.#phase = "open";
    for (const [event, json] of this.#takeHeld()) this.#channel.push(event, json);
  }

  abort(): void {
    this.#phase = "aborted";
    this.#takeHeld();
    this.#stopping?.abort();
  }

  #takeHeld(): [event: string, json: string][] {
    const held = this.#held ?? [];
    this.#held = undefined;
    this.#heldBytes = 0;
    return held;
  }

  /** True if another push of this size would leave half of `outboundBytes` for the client's other topics. */
  #hasRoom(bytes: number): boolean {
    const { owner, services } = this.#channel;
    const unreadBytes = owner.unreadBytes + this.#heldBytes;
    return unreadBytes === 0 || unreadBytes + bytes <= services.limits.outboundBytes / 2;
  }

  async #waitForRoom(bytes: number): Promise<void> {
    const { owner, services } = this.#channel;
    let readAtMs = monotonicMs();
    do {
      const { unreadBytes } = owner;
      const stalledMs = monotonicMs() - readAtMs;
      // The application may hold something that others wait for.
      if (stalledMs >= services.limits.idleMs) owner.close("slow");
      await pause(systemClock(), Math.min(RECHECK_MS.first + stalledMs, RECHECK_MS.last), this.signal);
      if (owner.unreadBytes < unreadBytes) readAtMs = monotonicMs();
    } while (this.#phase !== "aborted" && !this.#hasRoom(bytes));
    this.#room = undefined;
  }
}
