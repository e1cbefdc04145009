import {
  headers,
  type Msg,
  type MsgHdrs,
  type NatsConnection,
  type QueuedIterator,
  RequestStrategy,
} from "nats";
import { afterActiveTime } from "../../kernel/time/active-time.ts";
import type { Cancel, Clock } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { PACKAGE_TIMEOUT_MS, STREAM_PROBE_MS } from "./limits.ts";
import type { StreamSpec } from "./stream.ts";

/**
 * Counts the streams of the plan's name that would store this client's entries, up to `max`. A leaf connection carries the log's
 * subjects but not the JetStream API, so only a publish finds a stream beyond it. The message demands a stream name that cannot
 * exist, so each stream replies with an error and stores nothing.
 */
export async function countStreams(
  client: NatsConnection,
  plan: StreamSpec,
  max: number,
  clock = realClock,
): Promise<number> {
  const condition = headers();
  condition.set("Nats-Expected-Stream", "*");
  let count = 0;
  for await (const reply of repliesTo(client, plan.subjects.replace(">", "entry"), "", clock, condition)) {
    // Another program that listens to these subjects may reply too.
    if (/"stream":\s*"([^"]*)"/.exec(reply.string())?.[1] === plan.stream) count += 1;
    if (count === max) break;
  }
  return count;
}

/** Yields the replies that arrive within `STREAM_PROBE_MS`. */
export async function* repliesTo(
  client: NatsConnection,
  subject: string,
  body: string,
  clock: Clock,
  headers?: MsgHdrs,
): AsyncGenerator<Msg> {
  const options = {
    ...(headers && { headers }),
    strategy: RequestStrategy.Timer,
    maxWait: PACKAGE_TIMEOUT_MS,
  };
  let cancel: Cancel | undefined;
  try {
    const replies = await client.requestMany(subject, body, options);
    cancel = afterActiveTime(clock, STREAM_PROBE_MS, () => (replies as QueuedIterator<Msg>).stop());
    yield* replies;
  } catch {
    // There are no responders. Or a permission or the connection is missing, which the next request reports.
  } finally {
    cancel?.();
  }
}
