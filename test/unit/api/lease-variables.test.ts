import { expect, test, vi } from "vitest";
import { type LEASE_VARIABLES, leasesOf, readLeaseVariables } from "../../../src/api/lease-variables.ts";

const values: Record<string, string> = {
  REDIS_URLS: "redis://a,redis://b,redis://c",
  DATABASE_URL: "postgres://a/shop",
  ROLLCALL_LEASE_TTL_MS: "7000",
  ROLLCALL_LEASE_NAMESPACE: "shop",
  ROLLCALL_LEASE_REPLICAS: "5",
  ROLLCALL_LEASE_MAX_BYTES: "2000000000",
  ROLLCALL_LEASE_ACCEPT_REPLICAS: "true",
} satisfies Record<Exclude<keyof typeof LEASE_VARIABLES, "ROLLCALL_LEASES">, string>;

const read = (kind?: string) =>
  readLeaseVariables((name) => (name === "ROLLCALL_LEASES" ? kind : values[name]), {
    nats: ["nats://a"],
    natsLogin: { credentialsFile: "shop.creds" },
  });

// A program and the command line share this code, so they would still agree if it dropped a variable.
test("the Redis driver gets all its variables", () => {
  const redisLeases = vi.fn();
  leasesOf(read(), { redisLeases });
  expect(redisLeases).toHaveBeenCalledWith(["redis://a", "redis://b", "redis://c"], {
    ttlMs: 7_000,
    namespace: "shop",
    acceptReplicas: true,
  });
});

test("the PostgreSQL driver gets all its variables", () => {
  const postgresLeases = vi.fn();
  leasesOf(read("postgres"), { postgresLeases });
  expect(postgresLeases).toHaveBeenCalledWith("postgres://a/shop", { ttlMs: 7_000, namespace: "shop" });
});

test("the JetStream driver gets all its variables", () => {
  const jetstreamLeases = vi.fn();
  leasesOf(read(), { jetstreamLeases });
  expect(jetstreamLeases).toHaveBeenCalledWith({
    servers: ["nats://a"],
    credentialsFile: "shop.creds",
    ttlMs: 7_000,
    bucket: "shop",
    replicas: 5,
    maxBytes: 2_000_000_000,
  });
});
