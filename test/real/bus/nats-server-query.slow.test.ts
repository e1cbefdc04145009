import { readFileSync } from "node:fs";
import { connect } from "nats";
import { expect, onTestFinished, test } from "vitest";
import { natsBus, startNode } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";
import { NatsServer, startNatsCluster } from "../../support/servers/nats-server.ts";

const SUBJECT = "$SYS.REQ.ACCOUNT.PING.CONNZ";
const EXAMPLE = readFileSync("examples/deploy/nats.conf", "utf8").replace("$NATS_PASSWORD", "p");
const HOUR_MS = 3_600_000;

/** Starts a node on each of two servers. Cutting `proxy` closes the connection of `victim`, as a kill would. */
async function twoServers(config: string, busGraceMs: number) {
  const nats = await startNatsCluster({ size: 2, config });
  const [near = 0, far = 0] = nats.servers.map(({ port }) => port);
  const proxy = await TcpProxy.start(far);
  const warnings: string[] = [];
  const start = (name: string, port: number) =>
    startNode({
      cluster: "query",
      name,
      bus: natsBus({ servers: `127.0.0.1:${port}`, user: "app", pass: "p" }),
      failureDetection: { busGraceMs, deadAfterMs: HOUR_MS },
      logger: {
        debug() {},
        info() {},
        warn: (details) => void warnings.push(JSON.stringify(details)),
        error() {},
      },
    });
  const [observer, victim] = await Promise.all([start("observer", near), start("victim", proxy.port)]);
  await victim.names.register("lobby", victim.spawn());
  await observer.names.waitFor("lobby", { timeoutMs: 30_000 });
  return {
    nats,
    observer,
    proxy,
    warnings,
    async [Symbol.asyncDispose]() {
      await Promise.all([observer.stop(), victim.stop()]);
      await proxy[Symbol.asyncDispose]();
      await nats[Symbol.asyncDispose]();
    },
  };
}

test("a node that was alone on its NATS server is declared down without waiting for busGraceMs", async () => {
  await using cluster = await twoServers(EXAMPLE, HOUR_MS);
  cluster.proxy.cut();
  await eventually(() => cluster.observer.names.whereis("lobby") === undefined);
  expect(cluster.warnings.join()).not.toContain(SUBJECT);
});

test("a node that may not query servers asks once, warns once, and falls back to busGraceMs", async () => {
  await using cluster = await twoServers(EXAMPLE.replace(`, "${SUBJECT}"`, ""), 2_000);
  cluster.proxy.cut();
  await eventually(() => cluster.observer.names.whereis("lobby") === undefined);
  expect(cluster.warnings.filter((text) => text.includes(SUBJECT))).toEqual([
    expect.stringContaining("busGraceMs"),
  ]);
  expect(cluster.nats.servers[0]?.log.match(/Publish Violation/g)).toHaveLength(1);
});

test("a server query reports only subjects without a subscriber", async () => {
  await using server = await NatsServer.start();
  const bus = natsBus({ servers: server.url });
  const absent: string[][] = [];
  let serverId = "";
  await using _ = await startNode({
    cluster: "query",
    bus: {
      kind: bus.kind,
      async connect(options) {
        const connection = await bus.connect({ ...options, onAbsent: (...reply) => void absent.push(reply) });
        const { serverName = "" } = connection;
        serverId = connection.serverId;
        connection.subscribe("present.*");
        connection.queryServer?.(serverName, "present.a");
        connection.queryServer?.("another server", "absent.a");
        connection.queryServer?.(serverName, "absent.b");
        return connection;
      },
    },
  });
  await eventually(() => absent.length > 0);
  expect(absent).toEqual([["absent.b", serverId]]);
});

test.each([
  ["no account", "OTHER"],
  ["an unrelated account", "APP"],
])("a server query ignores a leaf server that has %s of the same name", async (_, account) => {
  const accounts = (name: string) => `system_account: SYS
    accounts { ${name} { users: [{ user: app, password: p }] }, SYS { users: [{ user: sys, password: p }] } }`;
  const login = ({ url }: NatsServer) => ({ servers: url, user: "app", pass: "p" });
  const port = await freePort();
  await using hub = await NatsServer.start({
    config: `server_name: hub\n${accounts("APP")}\nleafnodes { listen: 127.0.0.1:${port} }`,
  });
  // Only the system account is linked, as during a reset of the nodes' link.
  await using leaf = await NatsServer.start({
    config: `server_name: leaf\n${accounts(account)}
      leafnodes { remotes: [{ url: "nats://sys:p@127.0.0.1:${port}", account: SYS }] }`,
  });
  const [atHub, atLeaf] = await Promise.all([connect(login(hub)), connect(login(leaf))]);
  onTestFinished(async () => void (await Promise.all([atHub.close(), atLeaf.close()])));
  const askLeaf = () => atHub.request(SUBJECT, JSON.stringify({ server_name: "leaf" }));
  await eventually(() => askLeaf().then(Boolean, () => false));

  const bus = natsBus(login(hub));
  const absent: string[] = [];
  await using _node = await startNode({
    cluster: "query",
    bus: {
      kind: bus.kind,
      async connect(options) {
        const connection = await bus.connect({
          ...options,
          onAbsent: (subject) => void absent.push(subject),
        });
        connection.queryServer?.("leaf", "at.leaf");
        await connection.flush();
        // The leaf server replies in order, so its first reply has then reached the hub.
        await askLeaf();
        connection.queryServer?.("hub", "at.hub");
        return connection;
      },
    },
  });
  await eventually(() => absent.includes("at.hub"));
  // A query takes any number of replies, and now and then gets two here.
  expect(new Set(absent)).toEqual(new Set(["at.hub"]));
});
