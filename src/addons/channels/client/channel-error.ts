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
     * `REFUSED` or `INVALID_ARGUMENT` from the server, or `TIMEOUT`, `DISCONNECTED` or `CLOSED` from the client. Undefined for
     * other server errors, whose details stay on the server.
     */
    readonly code: string | undefined,
    message: string,
  ) {
    super(message);
  }
}
