import { pause } from "../../kernel/time/clock.ts";
import { RECENT_MS } from "./round-trips.ts";
import type { BridgeParts, Route } from "./subscriber.ts";

/** Most NATS users may already publish and subscribe to inboxes. */
export const PROBE_PREFIX = "_INBOX.rollcall-feed.";
/** Longer than `RECENT_MS`, so a reader that has not answered by then has stopped delivering. */
const PROBE_MS = RECENT_MS + 500;
const READING = "reading";
const RETIRED = "retired";

/** One generation of a feed's NATS queue group. Its readers answer probes on the bridge's connection, which works in a split too. */
export class QueueGroup {
  readonly generation: number;
  readonly name: string;
  readonly #parts: BridgeParts;
  readonly #feedId: string;
  readonly #subject: string;

  constructor(parts: BridgeParts, feedId: string, generation: number) {
    this.generation = generation;
    // 0.4.0 knows only generation 0.
    this.name = generation === 0 ? feedId : `${feedId}-${generation}`;
    this.#parts = parts;
    this.#feedId = feedId;
    this.#subject = PROBE_PREFIX + this.name;
  }

  get next(): QueueGroup {
    return new QueueGroup(this.#parts, this.#feedId, this.generation + 1);
  }

  async probe(): Promise<"reading" | "empty" | "silent" | "refused"> {
    try {
      const options = { timeout: PROBE_MS, noMux: true };
      const reply = await this.#parts.connection.request(this.#subject, "", options);
      return reply.string() === READING ? "reading" : "silent";
    } catch (error) {
      if (/permission/i.test(String(error))) return "refused";
      return /\b503$|no responders/i.test(String(error)) ? "empty" : "silent";
    }
  }

  /** True if a subscriber does not answer. If NATS forbids the probe, a reader that left without a handover counts as one. */
  async hasSilentReader(hadReader: boolean, signal: AbortSignal): Promise<boolean> {
    const result = await this.probe();
    if (result !== "refused" || !hadReader) return result === "silent";
    await pause(this.#parts.clock, PROBE_MS, signal);
    return true;
  }

  /** A frozen reader finds this notice when it thaws, even if its successor has gone by then. */
  retire(): void {
    this.#parts.connection.publish(this.#subject, RETIRED);
  }

  probeRoute(onRetired: () => void): Route {
    const { connection } = this.#parts;
    return {
      subject: this.#subject,
      handle(message) {
        if (message.string() === RETIRED) onRetired();
        else if (!connection.isClosed() && !connection.isDraining()) message.respond(READING);
      },
    };
  }
}
