import { readdirSync } from "node:fs";
import { sep } from "node:path";

/** `quick` is `npm test`, and `rest` is what `npm run test:all` adds to it. */
export type Suite = "quick" | "rest" | "all";

/** The quick suite covers each feature, and needs no program besides nats-server and redis-server. Entries are path prefixes. */
const QUICK = [
  "style/",
  "unit/",
  "sim/seeds.",
  "real/addons/channels/client.",
  "real/addons/http/internals.",
  "real/addons/http/limits.",
  "real/addons/http/objects.",
  "real/addons/http/several-servers.",
  "real/addons/nats/bridge.",
  "real/addons/otel/otel-services.",
  "real/addons/otel/otel.",
  "real/addons/socket-io/awaited-join.",
  "real/addons/socket-io/closing.",
  "real/addons/socket-io/contract-",
  "real/addons/socket-io/delivery.",
  "real/addons/socket-io/recovery.",
  "real/bus/embedded-takeover.",
  "real/bus/nats-contract.",
  "real/cli/services.",
  "real/drivers/jetstream/contract.",
  "real/drivers/redis/leases-differential.",
  "real/drivers/redis/objects-contract.",
  "real/erlang/",
  "real/features/objects/objects-store-file.",
  "real/features/pubsub/subscriptions-model.",
  "real/features/pubsub/topics-and-presence.",
  "real/features/singleton/singleton.",
  "real/guarantees/groups.",
  "real/guarantees/limits-and-shutdown.",
  "real/guarantees/monitors.",
  "real/guarantees/names.",
  "real/guarantees/objects-partition.",
  "real/guarantees/partition.",
  "real/guarantees/services-faults.",
  "real/guarantees/services.",
  "real/guarantees/strict-queue.",
  "real/guarantees/strict.",
  "real/lease/token.",
  "real/docs/permissions.",
];

/** Exceptions from `QUICK`: tests of the project's tools, and slow tests of large loads. */
const NOT_QUICK = [
  "unit/sim/",
  "unit/bench/",
  "unit/examples/",
  "unit/features/objects/host/store/store-overload.",
  "unit/features/objects/host/shards/moving.",
  "unit/features/objects/eviction/memory.",
  "unit/features/objects/eviction/memory-stalls.",
  "unit/features/objects/eviction/memory-limit.",
  "unit/features/objects/host/shards/drain-shards.",
  "unit/features/objects/states/states-json.",
  "unit/features/objects/states/states-bulk.",
  "unit/features/objects/states/states-lost-host.",
  "unit/features/objects/eviction/eviction-",
  "unit/features/objects/host/shards/distant-hosts.",
  "unit/node/overload/load-shedding.",
  "unit/node/traffic-growth.",
  "unit/kernel/values/tuple-reader.",
  "unit/monitor/chaos.",
  "unit/testing/long-waits.",
];

export function filesOf(suite: Suite): readonly string[] {
  return (
    readdirSync("test", { recursive: true, encoding: "utf8" })
      .map((path) => path.replaceAll(sep, "/"))
      // Next.js takes about 400 MB, so only `npm run test:next` runs its tests.
      .filter((path) => path.endsWith(".test.ts") && !path.startsWith("next/"))
      .filter((path) => suite === "all" || isQuick(path) === (suite === "quick"))
      .map((path) => `test/${path}`)
  );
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

function isQuick(path: string): boolean {
  const matches = (prefix: string): boolean => path.startsWith(prefix);
  return QUICK.some(matches) && !NOT_QUICK.some(matches);
}
