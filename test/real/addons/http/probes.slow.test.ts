import { get } from "node:http";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { type ProbeOptions, type ServiceOptions, startProbes, startService } from "../../../../src/http.ts";
import { defineService, natsBus, optionsFromEnvironment, startNode } from "../../../../src/index.ts";
import { redisLeases } from "../../../../src/redis.ts";
import { rollcallInProcess } from "../../../support/cli/in-process.ts";
import { eventually } from "../../../support/eventually.ts";
import { ServiceProcess } from "../../../support/http/service-process.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";
import { SHORT_TTL_MS } from "../../../support/strict/ttl.ts";

const TOKEN = "a-token-of-many-characters";
/** Only sent as headers: the requests go to loopback. */
const HOSTS = ["10.42.0.17:4790", "[fd00::17]:4790", "counters.shop.svc:4790"];
const API_PATHS = ["/", "/main.js", "/openapi.json", "/v1/names", "/v1/nodes", "/v1/socket", "/metrics/x"];

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats?.[Symbol.asyncDispose]());

const newNode = () => startNode({ cluster: "probes", bus: natsBus({ servers: nats.url }) });

/** `fetch` does not let its caller set `Host`. */
function statusOf(url: string, host = "localhost"): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    get(url, { headers: { host }, agent: false }, (response) => resolve(response.resume().statusCode)).on(
      "error",
      reject,
    );
  });
}

async function expectOnlyProbes(url: string): Promise<void> {
  for (const host of HOSTS)
    for (const path of ["/livez", "/readyz", "/readyz?verbose", "/metrics"])
      expect([path, await statusOf(url + path, host)]).toEqual([path, 200]);
  for (const path of API_PATHS) expect([path, await statusOf(url + path)]).toEqual([path, 404]);
  const headers = { authorization: `Bearer ${TOKEN}` };
  expect((await fetch(`${url}/v1/sessions`, { method: "POST", headers })).status).toBe(404);
  expect((await fetch(`${url}/readyz`, { method: "POST" })).status).toBe(405);
  expect((await fetch(`${url}/readyz`, { method: "HEAD" })).status).toBe(200);
}

test.each([
  ["startProbes", startProbes],
  ["startService", startService],
])("%s with waitForServices is ready once each instance has been ready", async (_, start) => {
  await using node = await newNode();
  const Stock = defineService("stock", { reads: { count: () => 5 } });
  let works = false;
  node.serve(Stock);
  node.serve(Stock, { ready: () => works });
  const broken = node.serve(Stock, { ready: () => Promise.reject(new Error("wrong password")) });
  // A new server each time has no cached result, and has not seen earlier checks.
  const probe = async (options: ProbeOptions = { waitForServices: true }) => {
    await using server = await start(node, { port: 0, ...options });
    const response = await fetch(`${server.url}/readyz`);
    return `${response.status} ${await response.text()}`;
  };
  const oneIsUnready = () => eventually(() => node.stats().services["stock"]?.unready === 1);
  expect(await probe({})).toMatch(/^200/);
  works = true;
  await oneIsUnready();
  expect(await probe()).toMatch(/^503.*stock.*has not succeeded yet/s);
  works = false;
  await broken.close();
  await oneIsUnready();
  expect(await probe()).toMatch(/^200/);
  await expect(probe({ waitForServices: "yes" as never })).rejects.toThrow("true or false");
});

test.each([
  ["startProbes", startProbes],
  ["startService", startService],
])("%s with requireLeases: false is ready without lease servers", async (_, start) => {
  await using redis = await RedisServer.start();
  await redis.kill();
  const leases = redisLeases([redis.url]);
  await using node = await startNode({ cluster: "probes", bus: natsBus({ servers: nats.url }), leases });
  await expect(node.strictNames.withLock("job", () => {}, { timeoutMs: 100 })).rejects.toThrow();
  const probe = async (path: string, options: ProbeOptions = { requireLeases: false }) => {
    await using server = await start(node, { port: 0, ...options });
    const headers = "token" in server ? { authorization: `Bearer ${server.token}` } : {};
    const response = await fetch(server.url + path, { headers });
    return `${response.status} ${await response.text()}`;
  };
  expect(await probe("/readyz", {})).toMatch(/^503.*0 of 1 lease servers/s);
  expect(await probe("/readyz")).toMatch(/^200.*0 of 1 lease servers/s);
  // The alert RollcallNoLeaseMajority compares these two.
  const metrics = await probe("/metrics");
  expect(metrics).toContain('rollcall_lease_servers{which="reached"} 0');
  expect(metrics).toContain('rollcall_lease_servers{which="needed"} 1');
  await expect(probe("/readyz", { requireLeases: "no" as never })).rejects.toThrow("true or false");
});

test.each([
  ["startProbes", startProbes],
  ["startService", startService],
])("%s with requireBus: false is ready without the bus", async (_, start) => {
  await using bus = await NatsServer.start();
  await using node = await startNode({ cluster: "probes", bus: natsBus({ servers: bus.url }) });
  await using strict = await start(node, { port: 0 });
  await using lenient = await start(node, { port: 0, requireBus: false });
  await bus.kill();
  await eventually(async () => (await statusOf(`${strict.url}/readyz`)) === 503);
  const response = await fetch(`${lenient.url}/readyz`);
  expect(`${response.status} ${await response.text()}`).toMatch(/^200.*not connected, and not required/s);
  await bus.run();
});

describe("startProbes", () => {
  test("the health probe server serves health checks and metrics, but not the API", async () => {
    await using node = await newNode();
    await using probes = await startProbes(node, { port: 0 });
    await expectOnlyProbes(probes.url);
    await node.names.register("counted", node.spawn());
    const metrics = async () => (await fetch(`${probes.url}/metrics`)).text();
    await eventually(async () => (await metrics()).includes('rollcall_names{scope="default"} 1\n'));
    expect(await metrics()).not.toContain("rollcall_http_");
    probes.leave();
    expect([await statusOf(`${probes.url}/readyz`), await statusOf(`${probes.url}/livez`)]).toEqual([
      503, 200,
    ]);
  });

  test("the health probe server reports not ready while its node drains", async () => {
    await using node = await newNode();
    const probes = await startProbes(node, { port: 0 });
    const service = await startService(node, { port: 0, probes: { port: 0 } });
    const statuses = (path: string) =>
      Promise.all([probes.url, service.url, service.probes?.url].map((url) => statusOf(url + path)));
    expect(await statuses("/readyz")).toEqual([200, 200, 200]);
    let finish = (): void => {};
    const finished = new Promise<void>((resolve) => {
      finish = resolve;
    });
    node.spawn(undefined, { onNotice: () => finished });
    const drained = node.drain();
    expect(await statuses("/readyz")).toEqual([503, 503, 503]);
    expect(await statuses("/livez")).toEqual([200, 200, 200]);
    expect(await statuses("/metrics")).toEqual([200, 401, 200]);
    finish();
    await drained;
    await service.close();
    for (const url of [probes.url, service.probes?.url])
      await expect(statusOf(`${url}/livez`)).rejects.toMatchObject({ code: "ECONNREFUSED" });
  });

  test("the health probe server leaks nothing if its port is already in use", async () => {
    await using node = await newNode();
    await using first = await startProbes(node, { port: 0 });
    const { processes, watches } = node.stats();
    const taken = { port: first.port };
    await expect(startProbes(node, taken)).rejects.toMatchObject({ code: "EADDRINUSE" });
    const port = await freePort();
    await expect(startService(node, { port, probes: taken })).rejects.toMatchObject({ code: "EADDRINUSE" });
    await expect(statusOf(`http://127.0.0.1:${port}/livez`)).rejects.toMatchObject({ code: "ECONNREFUSED" });
    expect(node.stats()).toMatchObject({ processes, watches });
  });

  test("the health probe server rejects an invalid option, and names it in the error", async () => {
    await using node = await newNode();
    await expect(startProbes(node, { port: 70_000 })).rejects.toThrow(/port.*0 to 65535/);
    await expect(startProbes(node, { tokens: [] } as ProbeOptions)).rejects.toThrow(
      /"tokens" for startProbes/,
    );
    const start = (probes: unknown) => startService(node, { port: 0, probes } as ServiceOptions);
    await expect(start(4_790)).rejects.toThrow(/probes.*such as \{ port: 4790 \}/);
    await expect(start({ port: "1" })).rejects.toThrow(/probes\.port.*0 to 65535/);
    await expect(start({ prot: 1 })).rejects.toThrow(/Known options: host, port/);
  });
});

describe("the probe port of rollcall serve", () => {
  test("the health probe port of `rollcall serve` reports not ready after SIGTERM", async () => {
    const port = await freePort();
    const url = `http://127.0.0.1:${port}`;
    await using server = await ServiceProcess.start({
      env: { NATS_URL: nats.url, ROLLCALL_TOKEN: TOKEN, ROLLCALL_PROBE_PORT: `${port}` },
      flags: ["--linger-ms", "2000"],
    });
    await server.says(`Probes and metrics are at ${url} `);
    await expectOnlyProbes(url);
    expect(await statusOf(`${server.url}/metrics`)).toBe(401);
    server.signal("SIGTERM");
    await eventually(async () => (await statusOf(`${url}/readyz`)) === 503);
    expect(await server.ended()).toBe(0);
  });

  test("`rollcall serve` names the flag in errors about its health probe port", async () => {
    await using node = await newNode();
    await using taken = await startProbes(node, { port: 0 });
    const variables = { NATS_URL: nats.url, ROLLCALL_PROBE_PORT: "0" };
    const serve = (port: string) =>
      rollcallInProcess(["serve", "--port", "0", "--probe-port", port], variables);
    expect(await serve("http")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('--probe-port is "http"'),
    });
    const { code, stderr } = await serve(`${taken.port}`);
    expect(code).toBe(1);
    expect(stderr).toContain(
      `Port ${taken.port} on 127.0.0.1 is already in use. Choose another one with --probe-port.`,
    );
  });
});

test("ROLLCALL_LEASES makes readiness wait for its servers, and REDIS_URLS alone does not", async () => {
  await using redis = await RedisServer.start();
  const absent = `redis://127.0.0.1:${await freePort()}`;
  const start = async (variables: Record<string, string>) => {
    const node = await startNode(
      optionsFromEnvironment({ NATS_URL: nats.url, ROLLCALL_LEASE_TTL_MS: `${SHORT_TTL_MS}`, ...variables }),
    );
    onTestFinished(() => node.stop());
    const probes = await startProbes(node, { port: 0, host: "127.0.0.1" });
    return () => statusOf(`${probes.url}/readyz`);
  };
  const cacheOnly = await start({ REDIS_URLS: absent });
  const wrong = await start({ ROLLCALL_LEASES: "redis", REDIS_URLS: absent });
  const right = await start({ ROLLCALL_LEASES: "redis", REDIS_URLS: redis.url });
  await eventually(async () => (await right()) === 200);
  expect([await cacheOnly(), await wrong()]).toEqual([200, 503]);
});
