import { describe, expect, test } from "vitest";
import { jetstreamLeases } from "../../../../src/drivers/jetstream/leases.ts";
import {
  checkStreamConfig,
  checkVersion,
  planFor,
  planOf,
  warnOfVersion,
} from "../../../../src/drivers/jetstream/stream.ts";
import { InvalidArgumentError } from "../../../../src/kernel/errors/errors.ts";

test("jetstreamLeases defaults to three replicas and a TTL that outlasts a leader election", () => {
  const store = jetstreamLeases();
  expect(store).toMatchObject({ kind: "jetstream", servers: ["JetStream default"] });
  expect(store.settings).toEqual({ ttlMs: 30_000, clockRateBound: 0.01, serverStepMs: 0 });
});

test.each<[object, string]>([
  [{ replicas: 2 }, "jetstreamLeases.replicas"],
  [{ replicas: "3" }, "jetstreamLeases.replicas"],
  [{ ttlMs: 10.5 }, "jetstreamLeases.ttlMs"],
  [{ ttlMs: 49 }, "leases.ttlMs"],
  [{ ttlMs: 600_001 }, "leases.ttlMs"],
  [{ clockRateBound: 0.3 }, "leases.clockRateBound"],
  [{ bucket: "" }, "jetstreamLeases.bucket"],
  [{ bucket: "a.b" }, "jetstreamLeases.bucket"],
  [{ bucket: ">" }, "jetstreamLeases.bucket"],
  [{ bucket: "x".repeat(65) }, "jetstreamLeases.bucket"],
  [{ servers: "nats://a:0" }, "jetstreamLeases.servers"],
  [{ servers: [] }, "jetstreamLeases.servers"],
  [{ user: "a", token: "b" }, "jetstreamLeases"],
  [{ pass: "a" }, "jetstreamLeases.pass"],
  [{ nkeySeed: "XX" }, "jetstreamLeases.nkeySeed"],
  [{ connection: {} }, "jetstreamLeases.connection"],
  [{ advisories: "a" }, "jetstreamLeases.advisories"],
  [{ ttl: 5 }, "jetstreamLeases.ttl"],
])("the JetStream lease driver rejects the invalid options %j, and names the option", (options, path) => {
  const act = (): unknown => jetstreamLeases(options as never);
  expect(act).toThrow(InvalidArgumentError);
  expect(act).toThrow(expect.objectContaining({ path }));
});

test("jetstreamLeases never shows a password", () => {
  const options = [
    { servers: "nats://u:hush@a:99999" },
    { pass: "hush" },
    { nkeySeed: "hush" },
    { passwd: "hush" },
  ];
  for (const each of options) {
    let message = "";
    try {
      jetstreamLeases(each as never);
    } catch (error) {
      message = String(error);
    }
    expect(message).toMatch(/jetstreamLeases/);
    expect(message).not.toContain("hush");
  }
});

test.each([
  ["rejects nats-server 2.8.4 as too old", "2.8.4", false],
  ["rejects nats-server 1.9.9 as too old", "1.9.9", false],
  ["rejects a server that reports no version", "", false],
  ["accepts nats-server 2.9.0", "2.9.0", true],
  ["accepts nats-server 2.12.1", "2.12.1", true],
  ["accepts nats-server 3.0.0-beta", "3.0.0-beta", true],
])("the JetStream lease driver %s", (_label, version, fits) => {
  const fault = checkVersion(version);
  expect(fault === undefined).toBe(fits);
  if (fault !== undefined) expect(fault).toMatch(/Upgrade it to 2\.9/);
});

test.each([
  [
    "warns that nats-server 2.9.10 may grant a lease twice",
    "2.9.10",
    /two processes may hold a strict name for a while\. Upgrade it to 2\.10\.23 or later with sync_interval: always/,
  ],
  ["warns that nats-server 2.10.4 may lose leases", "2.10.4", /lose all strict names/],
  ["warns that nats-server 2.10.22 may lose leases", "2.10.22", /lose all strict names/],
  ["gives no warning for nats-server 2.10.23", "2.10.23", undefined],
  ["gives no warning for nats-server 2.11.0", "2.11.0", undefined],
  ["gives no warning for nats-server 2.15.1", "2.15.1", undefined],
])("with a replicated stream, the lease driver %s", (_label, version, expected) => {
  const warning = warnOfVersion(version, 3);
  if (expected === undefined) expect(warning).toBeUndefined();
  else expect(warning).toMatch(expected);
  expect(warnOfVersion(version, 1)).toBeUndefined();
});

test.each([
  ["defaults to 3 replicas in a NATS cluster", undefined, "c1", 3],
  ["defaults to 1 replica on a standalone NATS server", undefined, undefined, 1],
  ["uses the configured replica count on a standalone NATS server", 5, undefined, 5],
  ["uses the configured replica count in a NATS cluster", 1, "c1", 1],
])("the JetStream lease stream %s", (_label, asked, cluster, replicas) => {
  expect(planFor(planOf("b", asked), { server_id: "id", ...(cluster && { cluster }) }).replicas).toBe(
    replicas,
  );
});

describe("an existing stream", () => {
  const plan = planOf("b", 3);
  const fit = {
    subjects: [plan.subjects],
    num_replicas: 3,
    retention: "limits",
    discard: "new",
    max_age: 0,
    max_msgs_per_subject: -1,
    storage: "file",
  };

  test("an existing JetStream stream is accepted for leases if it retains all messages", () => {
    expect(checkStreamConfig(fit as never, plan)).toBeUndefined();
  });

  test.each([
    [{ subjects: ["other"] }, /other/],
    [{ num_replicas: 1 }, /1 replicas, but this node is configured for 3/],
    [{ retention: "workqueue" }, /workqueue/],
    [{ discard: "old" }, /discard: new/],
    [{ max_age: 1 }, /max_age: 0/],
    [{ max_msgs_per_subject: 1 }, /1 messages/],
  ])(
    "the lease driver refuses a JetStream stream configured with %j, and explains the fix",
    (change, expected) => {
      expect(checkStreamConfig({ ...fit, ...change } as never, plan)).toMatch(expected);
    },
  );

  test("an existing JetStream stream is refused for leases if it is kept only in one server's memory", () => {
    const alone = { ...fit, num_replicas: 1, storage: "memory" };
    expect(checkStreamConfig(alone as never, planOf("b", 1))).toMatch(/memory/);
  });
});
