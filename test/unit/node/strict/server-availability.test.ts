import { expect, test } from "vitest";
import { NoQuorumError } from "../../../../src/kernel/errors/errors.ts";
import type { LeaseOpenOptions } from "../../../../src/lease/port.ts";
import { BusyProcessClock } from "../../../../tools/sim/cluster/busy-process-clock.ts";
import { setUp, TTL_MS } from "./fixture.ts";

test("a lease request with the default timeout succeeds although idle lease servers are briefly unavailable", async () => {
  const { shells, start } = setUp("left alone");
  const a = await start("a");
  await shells.until(a.strictNames.register("x", a.spawn()));
  await shells.until(a.stop());
  await shells.run(2 * TTL_MS);
  const b = await start("b");
  const beganMs = shells.clock.now().monotonicMs;
  const asked = [
    b.strictNames.register("x", b.spawn()),
    b.strictNames.lookup("y"),
    b.strictNames.register("z", b.spawn(), { wait: true }),
  ];
  const failed = b.strictNames.register("x", b.spawn(), { timeoutMs: TTL_MS / 2 }).catch((error) => error);
  await shells.run(1_000);
  // The warning must come at once, and only once: it is the only hint that a waiting caller gets.
  const warnings = shells.log.filter(({ message }) => message === "Strict names are not available yet.");
  expect(warnings).toMatchObject([
    { level: "warn", details: { reason: expect.stringContaining("will be available in") } },
  ]);
  const error: unknown = await shells.until(failed);
  expect(error).toBeInstanceOf(NoQuorumError);
  expect(error).toMatchObject({ reached: 0, needed: 2, keptOut: 3 });
  expect((error as Error).message).toMatch(
    /^strictNames\.register\("x"\) failed\. Not enough lease servers are available: 0 of 3 \(2 needed\)\. 3 .* in up to \d\.\d s\.$/,
  );
  await shells.until(Promise.all(asked));
  expect(shells.clock.now().monotonicMs - beganMs).toBeLessThan(1.1 * TTL_MS);
});

test.each([
  ["embedded", "is in its guard period", 0],
  ["embedded", "is unreachable", 1],
  ["redis", "is in its guard period", 1],
  ["jetstream", "is in its guard period", 1],
] as const)("a wait for the %s lease server that %s logs %i warnings", async (kind, state, count) => {
  const { cutAll, shells, start, store } = setUp("restarted program", 1);
  const { servers, settings } = store;
  const leases = { kind, servers, settings, open: (options: LeaseOpenOptions) => store.open(options) };
  const first = await start("a", { leases });
  await shells.until(first.strictNames.register("x", first.spawn()));
  await shells.until(first.stop());
  await shells.run(2 * TTL_MS);
  if (state === "is unreachable") cutAll();
  const second = await start("b", { leases });
  const registered = second.strictNames.register("x", second.spawn(), { timeoutMs: TTL_MS / 2 });
  expect(await shells.until(registered.catch((error: unknown) => error))).toBeInstanceOf(NoQuorumError);
  expect(shells.log.filter(({ level }) => level === "warn")).toHaveLength(count);
});

test.each([
  ["succeeds once they connect", "onConnected", undefined],
  [
    "fails once they prove unreachable",
    "onConnectFailed",
    "(2 needed). The node is still connecting to 1. 2 cannot be reached.",
  ],
] as const)(
  "a lease request waits for servers that are slow to connect, and %s",
  async (_result, outcome, message) => {
    const { failure, shells, start, store } = setUp("slow connections");
    const open = (options: LeaseOpenOptions) => {
      for (const server of store.servers.keys()) {
        options.onConnecting?.(server);
        shells.clock.after(0.6 * TTL_MS, () => options[outcome]?.(server));
      }
      return store.open({ ...options, onConnected: () => undefined });
    };
    const { kind, servers, settings } = store;
    const node = await start("a", { leases: { kind, servers, settings, open } });
    const registered = node.strictNames.register("x", node.spawn(), { timeoutMs: 3 * TTL_MS });
    if (message === undefined) expect((await shells.until(registered)).isHeld()).toBe(true);
    else expect(String(await failure(registered))).toContain(message);
  },
);

test.each([
  [1_500, 0],
  [4_000, 1],
])("a login to PostgreSQL that takes %i ms logs %i warnings", async (loginMs, count) => {
  const { shells, start, store } = setUp("distant database", 1);
  const open = (options: LeaseOpenOptions) => {
    options.onConnecting?.(0);
    shells.clock.after(loginMs, () => options.onConnected(0));
    return store.open({ ...options, onConnected: () => undefined });
  };
  const { servers, settings } = store;
  const node = await start("a", { leases: { kind: "postgres", servers, settings, open } });
  await shells.until(node.strictNames.register("x", node.spawn()));
  expect(shells.log.filter(({ level }) => level === "warn")).toHaveLength(count);
});

test("a node that blocks while it connects for its first lock logs no warning", async () => {
  const { shells, store } = setUp("busy start", 1);
  const clock = new BusyProcessClock(shells.clock);
  const open = (options: LeaseOpenOptions) => {
    options.onConnecting?.(0);
    // The login takes two round trips, and the node blocks during the first.
    clock.after(5, () => clock.block(2_000));
    clock.after(10, () => clock.after(10, () => options.onConnected(0)));
    return store.open({ ...options, onConnected: () => undefined });
  };
  const { kind, servers, settings } = store;
  const node = await shells.start("a", { leases: { kind, servers, settings, open, opensLate: true } }, clock);
  await shells.until(node.strictNames.register("x", node.spawn()));
  expect(shells.log.filter(({ level }) => level === "warn")).toEqual([]);
});

test("waiting for a lease-backed name times out after three lease TTLs by default", async () => {
  const { cutAll, shells, start } = setUp("defaults");
  const [a, b] = [await start("a"), await start("b", { limits: { registerMs: 1_000 } })];
  await shells.until(a.strictNames.register("x", a.spawn()));
  const timesOf = async (asked: Promise<unknown>): Promise<unknown> =>
    shells.until(asked.catch((error: unknown) => (error as { timeoutMs?: number }).timeoutMs));
  expect(await timesOf(b.strictNames.register("x", b.spawn(), { wait: true }))).toBe(3 * TTL_MS);
  const c = await start("c", { limits: { registerMs: 5 * TTL_MS } });
  expect(await timesOf(c.strictNames.register("x", c.spawn(), { wait: true }))).toBe(5 * TTL_MS);
  cutAll();
  const beganMs = shells.clock.now().monotonicMs;
  await shells.until(b.strictNames.lookup("x").catch(() => {}));
  expect(shells.clock.now().monotonicMs - beganMs).toBeLessThan(TTL_MS / 2);
});

test.each([
  [
    3,
    { reached: 0, needed: 2, keptOut: 0, keptOutMs: 0 },
    "Not enough lease servers are available: 0 of 3 (2 needed). 3 cannot be reached.",
  ],
  [
    5,
    { reached: 1, needed: 3, keptOut: 1, keptOutMs: 9_349 },
    "Not enough lease servers are available: 1 of 5 (3 needed). 1 recently started, lost data or were idle, and will be available in up to 9.3 s. 3 cannot be reached.",
  ],
  [
    1,
    { reached: 0, needed: 1, keptOut: 1, keptOutMs: 0 },
    "Not enough lease servers are available: 0 of 1 (1 needed). 1 recently started, lost data or were idle, and will be available soon.",
  ],
  [
    7,
    { reached: 2, needed: 4, keptOut: 4, keptOutMs: 0 },
    "Not enough lease servers are available: 2 of 7 (4 needed). 4 recently started, lost data or were idle, and will be available when the other servers answer without errors. 1 cannot be reached.",
  ],
])(
  "the error for a missing quorum says why lease servers are unavailable (%i-server setup)",
  (servers, quorum, words) => {
    expect(new NoQuorumError("lookup()", servers, quorum).message).toBe(`lookup() failed. ${words}`);
  },
);
