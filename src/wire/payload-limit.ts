import { BusClosedError, LimitExceededError } from "../kernel/errors/errors.ts";

/** The smallest usable `max_payload`. It fits a short group message with the longest possible group, scope and node names. */
export const MIN_PAYLOAD_BYTES = 2_048;

export const RAISE_MAX_PAYLOAD =
  "Raise max_payload in the configuration of the NATS server, or in the limits of the account.";

/** Returns an error if the bus's payload limit is too small for a node, and otherwise undefined. */
export function checkMaxPayload(maxPayload: number): BusClosedError | undefined {
  if (maxPayload >= MIN_PAYLOAD_BYTES) return undefined;
  return new BusClosedError(
    `The bus accepts messages of up to ${maxPayload} bytes. A node needs at least ${MIN_PAYLOAD_BYTES}. ${RAISE_MAX_PAYLOAD}`,
  );
}

/** Returns the error for a message that the bus has accepted, but lost at each resend. */
export function undeliverable(bytes: number): LimitExceededError {
  const what = `The bus cannot carry a message of ${bytes} bytes to its receiver`;
  const remedy = "give all NATS servers, including leaf nodes, the same max_payload";
  return new LimitExceededError("messageBytes", Math.max(MIN_PAYLOAD_BYTES, bytes - 1), what, remedy);
}

/** Returns the error for a message that is within `limits.messageBytes`, but exceeds the bus's payload limit. */
export function tooLargeForBus(what: string, bytes: number, maxBytes: number): LimitExceededError {
  const size = `${what} is too large for the bus: ${bytes} bytes`;
  return new LimitExceededError("messageBytes", maxBytes, size, `the bus accepts ${maxBytes}`);
}
