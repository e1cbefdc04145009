/** A registered symbol, because an add-on may come from another copy of this package than its node. */
const INTERNAL = Symbol.for("rollcall.internal");

/** Marks the options of a call, send or registration that Rollcall makes for itself. It gets no span. */
export function asInternal<const O extends object>(options: O): O {
  return { ...options, [INTERNAL]: true };
}

export function isInternal(options: unknown): boolean {
  return typeof options === "object" && options !== null && INTERNAL in options;
}
