import type { Cancel, Clock } from "../kernel/clock.ts";
import { doubled, fraction, type Growing, type Random } from "../kernel/random.ts";
import type { LeaseOpenOptions } from "./port.ts";
import type { LeaseReply } from "./requests.ts";

/** What a link to one lease server needs from its node. */
export type LinkNeeds = Pick<LeaseOpenOptions, "clientName" | "clock" | "random">;

/** The callbacks of `LeaseOpenOptions`, bound to one server. */
export interface LinkHandlers {
  onConnected(): void;
  onDisconnected(): void;
  onReply(id: number, reply: LeaseReply): void;
  onWarning(message: string): void;
}

export function handlersOf(server: number, options: LeaseOpenOptions): LinkHandlers {
  return {
    onConnected: () => options.onConnected(server),
    onDisconnected: () => options.onDisconnected(server),
    onReply: (id, reply) => options.onReply(server, id, reply),
    onWarning: (message) => options.onWarning(server, message),
  };
}

/** Schedules reconnection attempts: forever, with exponential backoff, and with jitter so that nodes do not all retry at once. */
export class Redial {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #delayMs: Growing;
  #times = 0;
  #cancel: Cancel = () => undefined;

  /** @param delayMs the first and the last cap on the random delay between attempts */
  constructor({ clock, random }: LinkNeeds, delayMs: Growing) {
    this.#clock = clock;
    this.#random = random;
    this.#delayMs = delayMs;
  }

  later(dial: () => void): void {
    this.#cancel = this.#clock.after(doubled(this.#delayMs, this.#times) * fraction(this.#random), dial);
    this.#times += 1;
  }

  succeeded(): void {
    this.#times = 0;
  }

  stop(): void {
    this.#cancel();
  }
}
