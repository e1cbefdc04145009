import { readdirSync, readFileSync } from "node:fs";
import { sep } from "node:path";

/** `quick` is `npm test`, and `rest` is what `npm run test:all` adds to it. */
export type Suite = "quick" | "rest" | "all";

/** The quick suite covers each feature, and needs no program besides nats-server and redis-server. Entries are path prefixes. */
const QUICK = [
  "style/",
  "unit/",
  "real/addons/channels/client.",
  "real/addons/http/internals.",
  "real/addons/http/objects.",
  "real/addons/nats/bridge.",
  "real/addons/otel/otel.",
  "real/addons/socket-io/contract-",
  "real/addons/socket-io/delivery.",
  "real/addons/socket-io/recovery.",
  "real/bus/embedded-key",
  "real/bus/embedded-takeover.",
  "real/bus/nats-contract.",
  "real/cli/services.",
  "real/drivers/jetstream/contract.",
  "real/drivers/redis/objects-contract.",
  "real/features/objects/objects-store-file.",
  "real/features/singleton/singleton.",
  "real/guarantees/bad-input.",
  "real/guarantees/groups.",
  "real/guarantees/limits-and-shutdown.",
  "real/guarantees/monitors.",
  "real/guarantees/names.",
  "real/guarantees/objects-partition.",
  "real/guarantees/partition.",
  "real/guarantees/sends.",
  "real/guarantees/services-chains.",
  "real/guarantees/services-faults.",
  "real/guarantees/services.",
  "real/guarantees/strict-queue.",
  "real/guarantees/strict.",
  "real/lease/token.",
  "real/package/minified.",
  "real/strict/strict-majority.",
  "real/docs/permissions.",
];

/** Exceptions from `QUICK`: tests of the project's tools, and slow tests of loads, models and corner cases. */
const NOT_QUICK = [
  "unit/addons/channels/broadcast/audiences.",
  "unit/addons/channels/broadcast/gap-rejoins.",
  "unit/addons/channels/limits/budgets.",
  "unit/addons/channels/limits/user-objects.",
  "unit/addons/channels/live/live-recovery.",
  "unit/addons/client-pitfalls.",
  "unit/addons/http/page/views/layout.",
  "unit/addons/socket-io/",
  "unit/api/family-overview.",
  "unit/bench/",
  "unit/cli/doctor-stores.",
  "unit/cli/interrupts.",
  "unit/cluster/",
  "unit/documented-limits.",
  "unit/documented-metrics.",
  "unit/drivers/jetstream/",
  "unit/examples/",
  "unit/features/objects/backlog-isolation.",
  "unit/features/objects/deleted-calls.",
  "unit/features/objects/eviction/eviction-",
  "unit/features/objects/eviction/eviction.",
  "unit/features/objects/eviction/memory-limit.",
  "unit/features/objects/eviction/memory-stalls.",
  "unit/features/objects/eviction/memory.",
  "unit/features/objects/host/activation/",
  "unit/features/objects/host/alarms/alarm-failures.",
  "unit/features/objects/host/alarms/alarm-search.",
  "unit/features/objects/host/ending.",
  "unit/features/objects/host/shards/",
  "unit/features/objects/host/starts/taken-objects.",
  "unit/features/objects/host/stopping.",
  "unit/features/objects/host/store/new-host.",
  "unit/features/objects/host/store/store-comparison.",
  "unit/features/objects/host/store/store-overload.",
  "unit/features/objects/retry-order.",
  "unit/features/objects/sends-full-outbox.",
  "unit/features/objects/sends.",
  "unit/features/objects/simulated.",
  "unit/features/objects/states/states-bulk.",
  "unit/features/objects/states/states-json.",
  "unit/features/objects/states/states-losses.",
  "unit/features/objects/states/states-lost-host.",
  "unit/features/objects/states/states-pages.",
  "unit/features/objects/states/states-retries.",
  "unit/features/objects/states/states-syntax.",
  "unit/features/objects/states/states.",
  "unit/features/objects/stores/store-requests.",
  "unit/features/objects/watches/watch-owner-stops.",
  "unit/features/pubsub/bus-presence.",
  "unit/features/pubsub/bus-second-connection.",
  "unit/features/pubsub/presence-tables.",
  "unit/features/services/around-aborts.",
  "unit/features/services/balancing.",
  "unit/features/services/chains.",
  "unit/features/services/drain.",
  "unit/features/services/ready.",
  "unit/features/services/stream-load.",
  "unit/features/services/streams.",
  "unit/features/singleton/distant-singletons.",
  "unit/features/singleton/failures.",
  "unit/features/singleton/family/idle.",
  "unit/features/singleton/family/large-states.",
  "unit/features/singleton/family/placement.",
  "unit/features/singleton/repeated.",
  "unit/features/singleton/singleton-callbacks.",
  "unit/features/singleton/singleton-flapping.",
  "unit/features/singleton/successors.",
  "unit/garbage-collection.",
  "unit/global/commands/abandoned-commands.",
  "unit/global/commands/random-commands.",
  "unit/global/limits.",
  "unit/global/retries.",
  "unit/groups/bookkeeping.",
  "unit/groups/group-table.property.",
  "unit/kernel/collections/bounded-queue.",
  "unit/kernel/collections/hash-table.",
  "unit/kernel/values/tuple-reader.",
  "unit/kernel/values/value-copier.",
  "unit/kernel/values/value-hostile.",
  "unit/lease/quorum/contention.",
  "unit/lease/quorum/full-servers.",
  "unit/lease/quorum/garbage.",
  "unit/models/",
  "unit/monitor/chaos.",
  "unit/monitor/detection.",
  "unit/monitor/networks.",
  "unit/node/busy-nodes.",
  "unit/node/callbacks.",
  "unit/node/calls/",
  "unit/node/connectivity/bus-stalls.",
  "unit/node/connectivity/distant-",
  "unit/node/connectivity/long-round-trips.",
  "unit/node/connectivity/slow-paths.",
  "unit/node/drain-phases.",
  "unit/node/endless-waits.",
  "unit/node/many-nodes.",
  "unit/node/messaging/read-only.",
  "unit/node/messaging/small-payload.",
  "unit/node/messaging/stuck-sends.",
  "unit/node/overload/bursts.",
  "unit/node/overload/default-byte-limits.",
  "unit/node/overload/flow-control.",
  "unit/node/overload/load-shedding.",
  "unit/node/overload/mailbox-bytes.",
  "unit/node/overload/time-budget.",
  "unit/node/partial-tables.",
  "unit/node/routes/backlog-table.",
  "unit/node/routes/move-table.",
  "unit/node/scopes/large-purge.",
  "unit/node/scopes/many-prefixes.",
  "unit/node/scopes/name-backlogs.",
  "unit/node/scopes/name-moves.",
  "unit/node/scopes/table-overload.",
  "unit/node/scopes/takeover-order.",
  "unit/node/strict/holders.",
  "unit/node/strict/long-queues.",
  "unit/node/strict/strict-repeated.",
  "unit/node/traffic-growth.",
  "unit/node/waiting-methods.",
  "unit/replication/pacing.",
  "unit/runtime/waiting/unfinished-work.",
  "unit/sim/",
  "unit/testing/bus-routing.",
  "unit/testing/long-waits.",
  "unit/testing/ordinary-code.",
  "unit/testing/simulated-servers.",
];

/** A test with `{ tags: "slow" }` belongs to `rest`, even if its file is quick. */
export const SLOW_TAG = "slow";

export function filesOf(suite: Suite): readonly string[] {
  return (
    readdirSync("test", { recursive: true, encoding: "utf8" })
      .map((path) => path.replaceAll(sep, "/"))
      // Next.js takes about 400 MB, so only `npm run test:next` runs its tests.
      .filter((path) => path.endsWith(".test.ts") && !path.startsWith("next/"))
      .map((path) => `test/${path}`)
      .filter((file) => suite === "all" || isQuick(file) === (suite === "quick") || isShared(file))
  );
}

/** Returns Vitest's filter for the tests that a suite takes from one of its files. */
export function tagsFilterOf(suite: Suite, file: string): string[] {
  if (suite === "all" || !isShared(file)) return [];
  return [suite === "quick" ? `!${SLOW_TAG}` : SLOW_TAG];
}

/** True if a test with these tags, in a file of this suite, is left to the other suite. */
export function isLeftOut(suite: Suite, file: string, tags: readonly string[]): boolean {
  return tagsFilterOf(suite, file).includes(tags.includes(SLOW_TAG) ? `!${SLOW_TAG}` : SLOW_TAG);
}

/** The project `unit` needs only Node.js. The project `real` starts servers and OS processes. */
export function projectOf(file: string): "unit" | "real" {
  return /^test\/(unit|style)\//.test(file) ? "unit" : "real";
}

/** Returns the entries that match no file, as after a test was moved. */
export function staleEntries(): readonly string[] {
  const files = filesOf("all");
  return [...QUICK, ...NOT_QUICK].filter(
    (prefix) => !files.some((file) => file.startsWith(`test/${prefix}`)),
  );
}

/** True if both suites have tests in this file. A tag that this misses has no effect, so its test still runs. */
function isShared(file: string): boolean {
  return isQuick(file) && readFileSync(file, "utf8").includes(`tags: "${SLOW_TAG}"`);
}

function isQuick(file: string): boolean {
  const matches = (prefix: string): boolean => file.startsWith(`test/${prefix}`);
  return QUICK.some(matches) && !NOT_QUICK.some(matches);
}
