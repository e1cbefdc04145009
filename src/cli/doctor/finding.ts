/** The severity of a finding. `skipped`: the check did not run, and `what` gives the reason. */
export type Level = "ok" | "warn" | "fail" | "skipped";

/** The result of one check. */
export interface Finding {
  readonly check: string;
  readonly level: Level;
  readonly what: string;
  /** How to fix the problem. Present on every warning and failure. */
  readonly remedy?: string;
}

export interface LeaseReport {
  readonly findings: readonly Finding[];
  /** True if nodes already keep leases on these servers. Joining is then harmless, whereas the first node would initialize them. */
  readonly isUsed: boolean;
}

export function ok(check: string, what: string): Finding {
  return { check, level: "ok", what };
}

export function warn(check: string, what: string, remedy: string): Finding {
  return { check, level: "warn", what, remedy };
}

export function fail(check: string, what: string, remedy: string): Finding {
  return { check, level: "fail", what, remedy };
}

export function skipped(check: string, what: string): Finding {
  return { check, level: "skipped", what };
}

/**
 * Converts a library message about a lease server to a finding. The first sentence is the problem, and the rest is the remedy.
 *
 * @param remedy used if the message has only one sentence
 */
export function leaseFinding(level: "warn" | "fail", message: string, remedy: string): Finding {
  const end = message.search(/\. (?=[A-Z])/) + 1;
  if (end === 0) return { check: "leases", level, what: message, remedy };
  return { check: "leases", level, what: message.slice(0, end), remedy: message.slice(end + 1) };
}
