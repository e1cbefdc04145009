import type { Gauges } from "../../../kernel/telemetry/gauges.ts";
import { pause } from "../../../kernel/time/clock.ts";
import { inEmptyContext } from "../../../kernel/user-code.ts";
import { systemClock } from "../clock-and-random.ts";

/** The most checks that run at once. Every server of a cluster may be asking the same database. */
const WORKERS = 20;
/** A worker's rest after each check. That allows 400 checks a second, and 20 while `connect` fails. */
const REST_MS = { decided: 50, undecided: 1_000 } as const;

interface Recheckable {
  recheck(): Promise<"decided" | "undecided">;
}

/** Checks logins again, a few at a time, and repeats each check until it has a verdict. */
export class Rechecks {
  /** Oldest first, and at most one for each open connection. A login keeps its place, so frequent gaps starve none. */
  readonly #due = new Set<Recheckable>();
  readonly #stopping = new AbortController();
  #workers = 0;

  add(login: Recheckable): void {
    if (this.#stopping.signal.aborted) return;
    this.#due.add(login);
    if (this.#workers < WORKERS) void this.#work();
  }

  delete(login: Recheckable): void {
    this.#due.delete(login);
  }

  stop(): void {
    this.#due.clear();
    this.#stopping.abort();
  }

  readGauges(gauges: Gauges): void {
    gauges.releases({ dueLogins: this.#due.size });
  }

  async #work(): Promise<void> {
    this.#workers += 1;
    // The iterator also visits the logins that are added meanwhile.
    for (const login of this.#due) {
      this.#due.delete(login);
      // One loop checks many users, whose calls of `connect` must not share an async context.
      const verdict = await inEmptyContext(() => login.recheck());
      await pause(systemClock(), REST_MS[verdict], this.#stopping.signal);
      if (verdict === "undecided" && !this.#stopping.signal.aborted) this.#due.add(login);
    }
    this.#workers -= 1;
  }
}
