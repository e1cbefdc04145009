/** A push or a call failed. */
export class ChannelError extends Error {
  override readonly name = "ChannelError";

  constructor(
    /**
     * - `none`: the server did not start it.
     * - `unsaved`: the call started, but the object's state is as before.
     * - `unknown`: it may have taken effect.
     */
    readonly outcome: "none" | "unsaved" | "unknown",
    /**
     * `REFUSED`, `INVALID_ARGUMENT`, `RATE_LIMITED`, `TIMEOUT`, `DISCONNECTED` or `CLOSED`. Undefined for other server errors,
     * whose details stay on the server.
     */
    readonly code: string | undefined,
    message: string,
  ) {
    super(message);
  }
}
