import type { BusRefusal } from "../../../bus/port.ts";
import {
  BusClosedError,
  LimitExceededError,
  messageOf,
  type RollcallError,
  UnauthorizedError,
} from "../../../kernel/errors/errors.ts";

const SUBSCRIPTION_LIMIT =
  'Topics with routing "bus" miss messages, because NATS allows no more subscriptions';
const RAISE_LIMIT = "raise max_subscriptions of the server, the account or the user";

/** The same text for all subjects, so that it is logged once. */
export function refusalMessage({ operation, subject }: BusRefusal): string {
  if (subject === undefined) return `${SUBSCRIPTION_LIMIT} (${RAISE_LIMIT}).`;
  const verb = operation === "publish" ? "publish" : "subscribe";
  return `Topics with routing "bus" miss messages, because this NATS user lacks a permission. Allow it to ${verb} to "rc.*.topic.>".`;
}

/** @param accepted how many subscriptions of topics the server is known to hold. It does not tell its limit */
export function refusalError(refusal: BusRefusal, accepted: number): RollcallError {
  return refusal.subject === undefined
    ? new LimitExceededError("max_subscriptions", accepted, SUBSCRIPTION_LIMIT, RAISE_LIMIT)
    : new UnauthorizedError(`${refusalMessage(refusal)} NATS reported: ${refusal.errorText}`);
}

export function notConnectedError(cause: unknown): RollcallError {
  const message = `Topics with routing "bus" need a second connection to NATS. ${messageOf(cause)}`;
  return new BusClosedError(message, { cause });
}
