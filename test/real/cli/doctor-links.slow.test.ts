import { expect, test } from "vitest";
import type { Finding } from "../../../src/cli/doctor/finding.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { freePort } from "../../support/network/free-port.ts";
import { NatsServer, startNatsCluster } from "../../support/servers/nats-server.ts";

async function doctor(servers: readonly { readonly url: string }[], variables = {}) {
  const NATS_URL = servers.map(({ url }) => url).join();
  const ended = await rollcallInProcess(["doctor", "--json", "--node", "ops"], { NATS_URL, ...variables });
  const findings = JSON.parse(ended.stdout) as readonly Finding[];
  return {
    code: ended.code,
    links: findings.find(({ what }) => /^These NATS servers|^The links/.test(what)),
  };
}

test("doctor names the servers that pass no messages to each other", async () => {
  await using cluster = await startNatsCluster({ size: 2 });
  await using alone = await NatsServer.start({
    config: `cluster { name: test, listen: 127.0.0.1:${await freePort()} }`,
  });
  const { code, links } = await doctor([...cluster.servers, alone]);
  const pairs = cluster.servers.map(({ port }) => `127.0.0.1:${port} and 127.0.0.1:${alone.port}`);
  expect(links?.what.replaceAll("nats://", "").split("clusters: ")[1]).toBe(pairs.join("; "));
  expect(code).toBe(1);
});

test("doctor passes a cluster with a server that is down, for a user with the least permissions", async () => {
  const config = `authorization { users: [{ user: ops, password: p, permissions: {
    publish: ["rc.*.all.ops", "rc.*.scope.*.ops", "rc.*.node.*.*.ops", "rc.*.name.*.ops", "_INBOX_rc.>"],
    subscribe: ["rc.>", "_INBOX_rc.>"] } }] }`;
  await using cluster = await startNatsCluster({ size: 3, config });
  await cluster.servers[2]?.kill();
  const report = await doctor(cluster.servers, { NATS_USER: "ops", NATS_PASSWORD: "p" });
  expect(report).toMatchObject({ code: 0, links: { level: "ok" } });
});

test("doctor passes a leaf node and its hub", async () => {
  const port = await freePort();
  await using hub = await NatsServer.start({ config: `leafnodes { listen: 127.0.0.1:${port} }` });
  await using leaf = await NatsServer.start({
    config: `leafnodes { remotes: [{ url: "nats://127.0.0.1:${port}" }] }`,
  });
  expect(await doctor([hub, leaf])).toMatchObject({ code: 0, links: { level: "ok" } });
});

test("doctor does not judge links while only one server is up", async () => {
  await using server = await NatsServer.start();
  await using down = await NatsServer.start();
  await down.kill();
  expect(await doctor([server, down])).toMatchObject({ code: 0, links: { level: "skipped" } });
});
