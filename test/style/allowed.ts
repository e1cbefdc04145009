/** An exception to a style rule for one file, with its reason. An exception that is no longer needed fails the test. */
export interface Allowance {
  readonly file: string;
  readonly what: string;
  readonly reason: string;
}

function allow(file: string, whats: readonly string[], reason: string): readonly Allowance[] {
  return whats.map((what) => ({ file, what, reason }));
}

export const ALLOWED: readonly Allowance[] = [
  ...allow(
    "src/kernel/time/real-clock.ts",
    ["setTimeout", "setImmediate", "node:timers", "node:perf_hooks", "performance.now"],
    "the one real clock",
  ),
  ...allow(
    "src/kernel/collections/hash-table.ts",
    ["randomInt"],
    "a secret seed for hashes, which no result depends on",
  ),
  ...allow(
    "src/testing/immediates.ts",
    ["node:timers", "setImmediate"],
    "waits for promises with a real immediate",
  ),
  ...allow("src/testing/sandbox/ports.ts", ["setTimeout"], "a method of sockets"),
  ...allow("src/testing/sandbox/time.ts", ["hrtime"], "replaces it in a simulation"),
  ...allow(
    "src/testing/sandbox/timers.ts",
    ["node:timers", "setTimeout", "setInterval", "setImmediate"],
    "replaces them in a simulation",
  ),
  ...allow(
    "src/testing/sandbox/randomness.ts",
    ["randomUUID", "randomBytes", "randomInt", "getRandomValues"],
    "replaces them in a simulation",
  ),
  ...allow(
    "src/cli/singleton/system-clock.ts",
    ["hrtime"],
    "the clock that the processes of a machine share: that of `real-clock.ts` begins anew in each",
  ),
  ...allow(
    "src/addons/channels/client/timing.ts",
    ["setTimeout", "performance.now", "Date.now", "Math.random"],
    "the browser client's clock and jitter: it cannot import the real clock, which needs Node.js",
  ),
  ...allow(
    "src/addons/channels/client/random-id.ts",
    ["getRandomValues"],
    "client and call ids that differ between pages",
  ),
  ...allow(
    "src/addons/channels/clock-and-random.ts",
    ["randomBytes"],
    "ids and tokens that clients must not be able to guess",
  ),
  ...allow(
    "src/addons/nats/discovery.ts",
    ["randomUUID"],
    "an id that differs between clusters, and names none",
  ),
  ...allow("src/addons/nats/queue-group.ts", ["randomBytes"], "a reply subject that no other probe has"),
  ...allow("src/bus/embedded/handshake.ts", ["randomBytes"], "nonces, which a seed must not predict"),
  ...allow("src/bus/embedded/key.ts", ["randomBytes"], "a key, which a seed must not predict"),
  ...allow(
    "src/drivers/postgres/login.ts",
    ["randomBytes"],
    "a job for the thread pool, with an unused result",
  ),
  ...allow("src/drivers/s3/bucket.ts", ["node:events"], "allows many listeners on one abort signal"),
  ...allow(
    "test/unit/features/services/types.test.ts",
    ["@ts-expect-error"],
    "mistakes that must not compile",
  ),
  ...allow("test/unit/addons/channels/types.test.ts", ["@ts-expect-error"], "mistakes that must not compile"),
  ...allow(
    "test/unit/node/handles/handle-types.test.ts",
    ["@ts-expect-error"],
    "mistakes that must not compile",
  ),
  ...allow("tools/sim/determinism/nondeterministic-apis.ts", ["hrtime"], "names what a plan must not use"),
  ...allow("tools/sim/determinism/async-guard.ts", ["node:timers"], "blocks timers while a plan runs"),
  ...allow("tools/demo/main.ts", ["node:events"], "waits for a server of Node's own to listen and to close"),
];
