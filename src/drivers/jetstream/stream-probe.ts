import { headers, type NatsConnection, RequestStrategy } from "nats";
import { STREAM_PROBE_MS } from "./limits.ts";
import type { StreamSpec } from "./stream.ts";

/**
 * Counts the streams of the plan's name that would store this client's entries, up to `max`. A leaf connection carries the log's
 * subjects but not the JetStream API, so only a publish finds a stream beyond it. The message demands a stream name that cannot
 * exist, so each stream replies with an error and stores nothing.
 */
export async function countStreams(client: NatsConnection, plan: StreamSpec, max: number): Promise<number> {
  const condition = headers();
  condition.set("Nats-Expected-Stream", "*");
  const options = { headers: condition, strategy: RequestStrategy.Timer, maxWait: STREAM_PROBE_MS };
  let count = 0;
  try {
    for await (const reply of await client.requestMany(plan.subjects.replace(">", "entry"), "", options)) {
      // Another program that listens to these subjects may reply too.
      if (/"stream":\s*"([^"]*)"/.exec(reply.string())?.[1] === plan.stream) count += 1;
      if (count === max) break;
    }
  } catch {
    // There are no responders. Or a permission or the connection is missing, which the next request reports.
  }
  return count;
}
