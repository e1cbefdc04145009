import { describe, expect, test } from "vitest";
import { checkNodeVersion, checkRedisEncryption, isLoopback } from "../../../src/cli/doctor/machine.ts";
import { checkNatsServer } from "../../../src/cli/doctor/nats.ts";
import { evaluateProbes, type RedisProbe } from "../../../src/cli/doctor/redis-servers.ts";

const well = (address: string, more: Partial<RedisProbe> = {}): RedisProbe => ({
  address,
  info: `redis_version:7.0.0\r\nrun_id:${address}\r\nconnected_slaves:0\r\n`,
  clock: { aheadMs: 3, withinMs: 1 },
  state: "kept",
  ...more,
});
const silent = (address: string): RedisProbe => ({
  address,
  info: undefined,
  error: "refused",
  state: "none",
});
const badIn = (seen: readonly RedisProbe[]): readonly string[] =>
  evaluateProbes(seen)
    .findings.filter(({ level }) => level !== "ok")
    .map(({ level, what }) => `${level}: ${what}`);

describe("the doctor command", () => {
  test("the doctor command finds no problem with three healthy lease servers", () => {
    const report = evaluateProbes(["a", "b", "c"].map((address) => well(address)));
    expect(report.isUsed).toBe(true);
    expect(report.findings.map(({ level }) => level)).toStrictEqual(Array(6).fill("ok"));
  });

  test.each<[string, readonly RedisProbe[], RegExp]>([
    [
      "an unresponsive majority of lease servers",
      [well("a"), silent("b"), silent("c")],
      /^fail: Redis b does not answer: refused/,
    ],
    ["one unresponsive lease server", [well("a"), well("b"), silent("c")], /^warn: Redis c does not answer/],
    [
      "a server that is unsuitable for storing leases",
      [well("a"), well("b"), well("c", { refusal: "The server is a replica. Use its primary" })],
      /^fail: Redis c: The server is a replica\.$/,
    ],
    [
      "one server listed under two addresses",
      [well("a"), well("b"), well("c", { info: "run_id:a\r\n" })],
      /^fail: Redis c is the same server as a/,
    ],
    [
      "a server that cannot write to its disk",
      [well("a"), well("b"), well("c", { info: "run_id:c\r\nrdb_last_bgsave_status:err\r\n" })],
      /^warn: Redis c cannot save/,
    ],
    [
      "a majority of servers that lost their data",
      [well("a"), well("b", { state: "lost" }), well("c", { state: "none" })],
      /^fail: These Redis servers lost their leases, or are new: b, c\. Too few/,
    ],
    [
      "a minority of servers that lost their data",
      [well("a"), well("b"), well("c", { state: "lost" })],
      /^warn: These Redis servers lost their leases, or are new: c/,
    ],
    [
      "servers that have never been used",
      [well("a", { state: "none" })],
      /^skipped: The lease servers were not tested/,
    ],
    ["a setup with only one server", [well("a")], /^warn: Only one Redis server is configured/],
    [
      "a skewed server clock",
      [well("a", { clock: { aheadMs: -1_200, withinMs: 10 } })],
      /^warn: The clock of Redis a is 1200 ms behind/,
    ],
    [
      "a server clock so skewed that nodes would refuse it",
      [well("a", { clock: { aheadMs: 61_000, withinMs: 10 } })],
      /^fail: The clock of Redis a is 61000 ms ahead/,
    ],
  ])("the check of Redis lease servers reports %s", (_what, seen, finding) => {
    const all = badIn(seen);
    expect(all.filter((line) => finding.test(line))).toHaveLength(1);
  });

  test("the doctor command does not report clock skew that network delay could explain", () => {
    expect(badIn([well("a", { clock: { aheadMs: 1_200, withinMs: 300 } })]).join()).not.toContain("clock");
  });

  test("the doctor command concludes that the cluster uses leases only if most Redis servers hold lease data", () => {
    const none = (address: string) => well(address, { state: "none" });
    expect(evaluateProbes([well("a"), none("b"), none("c")]).isUsed).toBe(false);
    expect(evaluateProbes([well("a"), well("b"), none("c")]).isUsed).toBe(true);
  });

  test("the doctor command suggests a fix for every problem that it reports", () => {
    const findings = [
      checkNodeVersion("v18.0.0"),
      ...checkRedisEncryption({ redis: ["redis://10.0.0.1"] }),
      ...checkNatsServer(
        { host: "10.0.0.1", text: "10.0.0.1:4222", tls: false },
        { version: "2.8.0", max_payload: 1_024 },
      ),
      ...evaluateProbes([silent("a")]).findings,
    ];
    expect(findings.length).toBe(7);
    for (const { level, remedy } of findings) expect([level === "ok", remedy ?? ""]).not.toContainEqual("");
  });

  test("the doctor command reads a NATS server's properties from its greeting", () => {
    const address = { host: "a", text: "a:4222", tls: false };
    const greeting = { version: "2.10.1", max_payload: 1_048_576 };
    const levels = (more: object, tls = false): string =>
      checkNatsServer({ ...address, tls }, { ...greeting, ...more })
        .map(({ check, level }) => `${check} ${level}`)
        .join();
    expect(levels({})).toBe("bus ok,encryption warn");
    expect(levels({}, true)).toBe("bus ok");
    expect(levels({ tls_required: true })).toBe("bus ok");
    expect(levels({ tls_available: true })).toBe("bus ok");
    expect(levels({ tls_required: true, max_payload: 65_536 })).toBe("bus ok,bus warn");
    expect(levels({ tls_required: true, version: "2.8.4" })).toBe("bus warn");
  });

  test.each<[string, string, boolean]>([
    ["127.0.0.1 as a loopback address", "127.0.0.1", true],
    ["127.8.9.10 as a loopback address", "127.8.9.10", true],
    ["localhost as a loopback address", "localhost", true],
    ["::1 as a loopback address", "::1", true],
    ["128.0.0.1 as a remote address", "128.0.0.1", false],
    ["127.0.0.1.example.com as a remote address", "127.0.0.1.example.com", false],
    ['the host name "redis" as a remote address', "redis", false],
  ])("the doctor command classifies %s", (_label, host, is) => {
    expect(isLoopback(host)).toBe(is);
  });
});

test.each([
  ["2.9.10", true],
  ["2.10.25", true],
  ["2.10.26", false],
  ["2.15.1", false],
])("doctor advises a short write_deadline for nats-server %s: %s", (version, isAdvised) => {
  const [finding] = checkNatsServer({ host: "localhost", text: "localhost:4222", tls: false }, { version });
  expect(finding?.what.includes("write_deadline")).toBe(isAdvised);
});
