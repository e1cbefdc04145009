import { type Clock, monotonicNow } from "../../../../kernel/time/clock.ts";
import { type HostReport, reasonOf, STORE_CHECK_MS, type StoreFailure } from "../../host-report.ts";
import { type HostReply, VALUE } from "../../messages.ts";
import { readDue } from "../../stores/client/replies.ts";
import { sendToStore } from "../../stores/client/send-to-store.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import { isDamage } from "../../stores/damage.ts";
import type { StoreProbe } from "./store-probe.ts";

/** Loads or saves count as failing after this many failures in a row. */
const MIN_FAILURES = 3;
/** A failure is outdated after this long. A save that still fails is retried within 5 s. */
const RECENT_MS = 10_000;

/** Replies with a host's report, and with the result of a check of its store. Never rejects. */
export async function reportWithStore(
  report: HostReport,
  { type, store: client }: { readonly type: string; readonly store: StoreClient | undefined },
  clock: Clock,
  probe: StoreProbe | undefined,
): Promise<HostReply> {
  if (client === undefined) return [VALUE, report];
  const [unreachable, reason] = await Promise.all([checkReach(type, client, clock), probe?.recheck()]);
  const storeFailure: StoreFailure | undefined =
    unreachable ?? (reason === undefined ? checkStreaks(client, clock) : { request: "load", reason });
  return [VALUE, storeFailure === undefined ? report : { ...report, storeFailure }];
}

/**
 * Asks for alarms that were due before 1970: every store has this request, and it changes nothing. It bypasses the queues, so that
 * a backlog does not look like an outage.
 */
async function checkReach(
  type: string,
  client: StoreClient,
  clock: Clock,
): Promise<StoreFailure | undefined> {
  const sentAtMs = monotonicNow(clock);
  const result = await sendToStore(
    clock,
    STORE_CHECK_MS,
    (request) => client.store.due(type, 0, 0, 1, request),
    readDue,
  );
  const { loads, saves, searches } = client;
  const wasDown = searches.failures.times > 0;
  searches.failures.record(result, monotonicNow(clock));
  if ("answer" in result || isDamage(result.failure)) {
    // The store is back after an outage, which also explains the loads and saves that have failed so far.
    if (wasDown) for (const { failures } of [loads, saves]) failures.clear();
    return undefined;
  }
  // A store that has answered other requests meanwhile is only busy.
  if (result.late !== undefined && client.answeredAtMs > sentAtMs) return undefined;
  return { request: "check", reason: reasonOf(result.failure) };
}

/** Finds a store that answers, but is full or read-only, for example. */
function checkStreaks({ loads, saves }: StoreClient, clock: Clock): StoreFailure | undefined {
  for (const [request, { failures }] of [
    ["load", loads],
    ["save", saves],
  ] as const)
    if (failures.times >= MIN_FAILURES && monotonicNow(clock) - failures.atMs < RECENT_MS)
      return { request, reason: reasonOf(failures.last) };
  return undefined;
}
