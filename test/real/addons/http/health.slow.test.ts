import { describe, expect, test } from "vitest";
import { redisLeases } from "../../../../src/redis.ts";
import { eventually } from "../../../support/eventually.ts";
import type { HttpClient } from "../../../support/http/http-client.ts";
import { ServiceFixture } from "../../../support/http/service-fixture.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";

async function expectReadiness(
  client: HttpClient,
  status: number,
  failing: readonly string[],
): Promise<void> {
  await eventually(async () => {
    const { body, status: is } = await client.get("/readyz");
    const checks = body["checks"] as readonly { readonly name: string; readonly ok: boolean }[];
    const names = checks.filter(({ ok }) => !ok).map(({ name }) => name);
    return (
      is === status &&
      failing.every((name) => names.includes(name)) &&
      (failing.length > 0 || names.length === 0)
    );
  });
}

describe("readiness", () => {
  test("readiness fails during a bus outage and then recovers, while liveness stays OK", async () => {
    await using fixture = await ServiceFixture.start();
    const { client } = await fixture.serve();
    await expectReadiness(client, 200, []);
    fixture.nats.signal("SIGSTOP");
    await expectReadiness(client, 503, ["bus"]);
    expect((await client.get("/livez")).status).toBe(200);
    fixture.nats.signal("SIGCONT");
    await expectReadiness(client, 200, []);
  });

  test("readiness waits for a majority of the lease servers, and outlasts their later outage", async () => {
    const servers = await Promise.all(Array.from({ length: 3 }, () => RedisServer.start()));
    try {
      await using fixture = await ServiceFixture.start();
      const leases = redisLeases(
        servers.map(({ url }) => url),
        { ttlMs: 2_000 },
      );
      for (const server of servers.slice(1)) server.signal("SIGSTOP");
      const { client } = await fixture.serve({}, { leases });
      await expectReadiness(client, 503, ["leases"]);
      for (const server of servers.slice(1)) server.signal("SIGCONT");
      await expectReadiness(client, 200, []);
      for (const server of servers.slice(1)) await server.kill();
      await eventually(async () => JSON.stringify((await client.get("/readyz")).body).includes("1 of 3"));
      expect((await client.get("/readyz")).status).toBe(200);
    } finally {
      for (const server of servers) await server[Symbol.asyncDispose]();
    }
  });
});

describe("metrics", () => {
  test("/metrics reports cluster gauges and counters in the Prometheus format", async () => {
    await using fixture = await ServiceFixture.start();
    const here = await fixture.serve();
    const there = await fixture.serve();
    const session = await there.client.openSession();
    await session.ask("PUT", "/names/counted");
    await session.ask("PUT", "/groups/counted");
    const metric = async (line: string): Promise<void> => {
      await eventually(async () =>
        (await (await fetch(`${here.service.url}/metrics`)).text()).includes(`\n${line}\n`),
      );
    };
    await metric('rollcall_names{scope="default"} 1');
    await metric('rollcall_group_members{scope="default"} 1');
    await metric('rollcall_nodes{state="up"} 2');
    await session.ask("DELETE", "");
    await metric('rollcall_names_unregistered_total{reason="normal"} 1');
    await metric('rollcall_members_purged_total{reason="normal"} 1');
    await metric('rollcall_names{scope="default"} 0');
    await here.client.get("/v1/names/nobody");
    await metric('rollcall_http_problems_total{code="NO_SUCH_NAME"} 1');
    const response = await fetch(`${here.service.url}/metrics`);
    expect(response.headers.get("content-type")).toContain("text/plain");
    const lines = (await response.text()).split("\n").filter((line) => line !== "" && !line.startsWith("#"));
    for (const line of lines)
      expect(line).toMatch(/^rollcall_[a-z_]+(\{([a-z]+="[^"]*",?)*\})? -?[\d.e+-]+$/);
  });
});
