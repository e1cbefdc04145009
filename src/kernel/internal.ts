/** A registered symbol, because an add-on may come from another copy of this package than its node. */
const INTERNAL = Symbol.for("rollcall.internal");

/** Each channel server joins the group of this prefix and its name, so that HTTP services know which topics belong to channels. */
export const CHANNELS_GROUP_PREFIX = "rollcall.channels:";

/**
 * Marks the options of something that Rollcall does for itself. A call, send or registration gets no span. A process or listener
 * gets a private pid, which HTTP clients cannot send to.
 */
export function asInternal<const O extends object>(options: O): O {
  return { ...options, [INTERNAL]: true };
}

export function isInternal(options: unknown): boolean {
  return typeof options === "object" && options !== null && INTERNAL in options;
}
