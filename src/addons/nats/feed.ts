import type { Msg } from "nats";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { isThenable } from "../../kernel/user-code.ts";
import { ServiceError } from "../web/problem.ts";
import { Backlog } from "./backlog.ts";
import { Election } from "./election.ts";
import { Fence } from "./fence.ts";
import { logFieldsOf, parseBody } from "./messages.ts";
import { PROBE_PREFIX } from "./queue-group.ts";
import { type BridgeParts, type Route, Subscriber } from "./subscriber.ts";
import { checkSyntax } from "./syntax.ts";
import type { FeedListener, Intake } from "./types.ts";

/** How long a close waits for the promises of listeners. */
const LISTENERS_MS = 30_000;
const DROP_WINDOW_MS = 60_000;
const LOSSY_JSON = "its JSON has a number that would lose digits (send it as a string) or a repeated key";

/** One node subscribes, which keeps the order. Its queue group lets the successor subscribe first, without duplicates. */
export async function feed(
  parts: BridgeParts,
  name: string,
  subject: string,
  listener: FeedListener,
): Promise<Intake> {
  checkSyntax("name", name);
  checkSyntax("wildcard", subject, "subject");
  if (typeof listener !== "function") throw new InvalidArgumentError("listener", listener, "a function");
  const subscriber: Subscriber = new Subscriber(parts, {
    name,
    finishMs: LISTENERS_MS,
    backlog: new Backlog(parts.clock, parts.limits),
    beforeClose: () => election.handOver(),
  });
  const logDrop = dropLog(parts, name, subscriber.process.signal);
  const route = { subject, handle: handlerOf(subscriber, listener, logDrop) };
  const election = new Election(parts, subscriber, name, route, () => new Fence(parts.roundTrips, logDrop));
  // Otherwise a standby would meet the server's limit only when it has to take over.
  await subscriber.checkCapacity(subject);
  if (subscriber.isOpen) election.run().catch(subscriber.fail);
  // A reader that closes next must know of this node, or it would not wait for it.
  await election.settle();
  return subscriber.start(() => election.hasReader);
}

function handlerOf(
  subscriber: Subscriber,
  listener: FeedListener,
  logDrop: ReturnType<typeof dropLog>,
): Route["handle"] {
  return async (message: Msg) => {
    const { data, subject } = message;
    // A feed of ">" matches the probes too.
    if (subject.startsWith(PROBE_PREFIX)) return;
    let reason = "too many listeners are pending";
    try {
      subscriber.admit(data.length);
      reason = "it is not valid JSON";
      const body = parseBody(message);
      reason = "the listener failed";
      const result = listener(body, { subject });
      if (isThenable(result)) await result;
    } catch (error) {
      const isLossy = error instanceof ServiceError && error.code === "BAD_REQUEST";
      logDrop(isLossy ? LOSSY_JSON : reason, { subject, ...logFieldsOf(error) });
    } finally {
      subscriber.release(data.length);
    }
  };
}

/** Returns a function that logs a feed's drops: each reason once per window, and the total when the window or the feed ends. */
export function dropLog(
  { clock, logger }: Pick<BridgeParts, "clock" | "logger">,
  name: string,
  closed: AbortSignal,
): (reason: string, details: object) => void {
  const reasons = new Set<string>();
  let dropped = 0;
  let logged = 0;
  let cancelTimer: (() => void) | undefined;
  const warn = (message: string, details?: object): void => {
    logged = dropped;
    logger.warn({ feed: name, dropped, ...details }, message);
  };
  const endWindow = (): void => {
    cancelTimer?.();
    reasons.clear();
    if (dropped > logged) warn("A feed has dropped more messages since its last warning.");
  };
  closed.addEventListener("abort", endWindow);
  return (reason, details) => {
    dropped += 1;
    if (reasons.size === 0) cancelTimer = clock.after(DROP_WINDOW_MS, endWindow);
    if (!reasons.has(reason)) warn(`A feed has dropped a message, because ${reason}.`, details);
    reasons.add(reason);
  };
}
