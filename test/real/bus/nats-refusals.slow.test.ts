import { connect as connectV3 } from "@nats-io/transport-node";
import { connect as connectV2 } from "nats";
import { afterEach, describe, expect, test } from "vitest";
import type { NatsBusOptions } from "../../../src/clients/nats/options.ts";
import { type ClusterNode, natsBus, startNode } from "../../../src/index.ts";
import { makeIncarnation, makeNodeId } from "../../../src/kernel/ids.ts";
import { Subjects } from "../../../src/wire/subjects.ts";
import { eventually } from "../../support/eventually.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const disposables: AsyncDisposable[] = [];
afterEach(async () => {
  for (const disposable of disposables.splice(0).reverse()) await disposable[Symbol.asyncDispose]();
});

function keep<T extends AsyncDisposable>(disposable: T): T {
  disposables.push(disposable);
  return disposable;
}

/** The messages that the nodes logged. */
const logged: string[] = [];
afterEach(() => void logged.splice(0));
const record = (details: object): void => void logged.push(JSON.stringify(details));
const logger = { debug() {}, info() {}, warn: record, error: record };

async function join(server: NatsServer, name: string, options: NatsBusOptions = {}): Promise<ClusterNode> {
  const bus = natsBus(options.connection === undefined ? { servers: server.url, ...options } : options);
  return keep(await startNode({ cluster: "allowed", name, bus, logger }));
}

const user = (permissions: string): string =>
  `authorization { users: [ { user: u, password: p, permissions: { ${permissions} } } ] }`;
const login = { user: "u", pass: "p" };

describe("a node that NATS refuses at startup", () => {
  test.each([1, 2, 3, 4, 5])(
    "node startup fails with the NATS error if the server's subscription limit is only %i",
    async (limit) => {
      const server = keep(await NatsServer.start({ config: `max_subscriptions: ${limit}` }));
      const starting = join(server, "a");
      // A node needs five subscriptions: its inbox, its id, its name, broadcasts, and the default scope.
      if (limit === 5) await starting;
      else {
        await expect(starting).rejects.toThrow(/maximum subscriptions exceeded/);
        await expect(starting).rejects.toMatchObject({ code: "BUS_CLOSED" });
      }
    },
  );

  test.each([
    ["to subscribe at all", 'subscribe: ["_INBOX_rc.>"]', /Subscription to/],
    [
      "to subscribe to broadcasts",
      'subscribe: { allow: [">"], deny: ["rc.*.all.*"] }',
      /Subscription to "rc\..*\.all/,
    ],
    [
      "to subscribe to a namespace's subjects",
      'subscribe: { allow: [">"], deny: ["rc.*.scope.>"] }',
      /Subscription to "rc\..*\.scope/,
    ],
    ["to publish anything", 'publish: ["_INBOX_rc.>"]', /Publish to/],
    ["to publish broadcasts", 'publish: { allow: [">"], deny: ["rc.*.all.*"] }', /Publish to "rc\..*\.all/],
    [
      "to publish to a namespace's subjects",
      'publish: { allow: [">"], deny: ["rc.*.scope.>"] }',
      /Publish to "rc\..*\.scope/,
    ],
  ])(
    "node startup fails with the NATS error if a permission is missing: permission %s",
    async (_what, permissions, words) => {
      const server = keep(await NatsServer.start({ config: user(permissions) }));
      const starting = join(server, "a", login);
      await expect(starting).rejects.toThrow(words);
      await expect(starting).rejects.toMatchObject({ code: "UNAUTHORIZED" });
      // Each warning is logged once, however often the node retried.
      expect(new Set(logged).size).toBe(logged.length);
    },
  );

  test("a node starts without the permissions for its inbox", async () => {
    const server = keep(await NatsServer.start({ config: user('publish: ["rc.>"], subscribe: ["rc.>"]') }));
    const node = await join(server, "a", login);
    expect(node.nodes().map(({ state }) => state)).toEqual(["up"]);
  });

  test("node startup fails if a protocol line exceeds the server's max_control_line", async () => {
    const server = keep(await NatsServer.start({ config: "max_control_line: 70" }));
    await expect(join(server, "a", { user: "u" })).rejects.toThrow(/maximum control line exceeded/i);
  });

  test("node startup fails when NATS refuses an operation on a user-supplied connection", async () => {
    const server = keep(await NatsServer.start({ config: "max_subscriptions: 2" }));
    const [v2, v3] = [await connectV2({ servers: server.url }), await connectV3({ servers: server.url })];
    keep({ [Symbol.asyncDispose]: async () => void (await Promise.all([v2.close(), v3.close()])) });
    for (const connection of [v2, v3])
      await expect(join(server, "a", { connection })).rejects.toThrow(/maximum subscriptions exceeded/);
  });

  test("node startup fails if the NATS server is at its connection limit", async () => {
    const server = keep(await NatsServer.start());
    await join(server, "a");
    await server.configure("max_connections: 1");
    server.signal("SIGHUP");
    await eventually(() => server.log.includes("Reloaded"));
    await expect(join(server, "b")).rejects.toThrow(/refuses connections: maximum connections exceeded/);
  });

  test("node startup fails if the NATS account is at its connection limit", async () => {
    const config = "accounts { A: { users: [ { user: u, password: p } ], limits: { max_connections: 1 } } }";
    const server = keep(await NatsServer.start({ config }));
    await join(server, "a", login);
    await expect(join(server, "b", login)).rejects.toThrow(/maximum account active connections exceeded/);
  });
});

test("joining a namespace that NATS permissions forbid fails promptly, and the node keeps running", async () => {
  const server = keep(await NatsServer.start({ config: "max_subscriptions: 6" }));
  const node = await join(server, "a");
  await node.scope("one");
  for (let attempt = 0; attempt < 2; attempt += 1) {
    await expect(node.scope("two")).rejects.toThrow(/maximum subscriptions exceeded/);
  }
  await node.names.register("still", node.spawn());
  expect(node.names.whereis("still")).toBeDefined();
});

test("a NATS permission error in one namespace does not affect joining other namespaces", async () => {
  const subjects = new Subjects("allowed", makeNodeId("a", makeIncarnation(1, [0, 1])));
  const forbidden = Subjects.withAnySender(subjects.scope("forbidden"));
  const config = user(`subscribe: { allow: [">"], deny: ["${forbidden}"] }`);
  const node = await join(keep(await NatsServer.start({ config })), "a", login);
  const scopes = ["one", "forbidden", "two"].map((scope) => node.scope(scope));
  expect((await Promise.allSettled(scopes)).map(({ status }) => status)).toEqual([
    "fulfilled",
    "rejected",
    "fulfilled",
  ]);
});

describe("a node that loses its NATS permissions while running", () => {
  test("a node that loses its NATS permissions reports a disconnect, and recovers when they return", async () => {
    const server = keep(await NatsServer.start({ config: user('subscribe: [">"]') }));
    const [a, b] = [await join(server, "a", login), await join(server, "b", login)];
    await server.kill();
    await server.configure(user('subscribe: ["_INBOX_rc.>"]'));
    await server.run();
    await eventually(() =>
      logged.some((line) => /is disconnected from the others.*Subscription to/.test(line)),
    );
    await expect(a.flushed({ timeoutMs: 100 })).rejects.toMatchObject({ code: "TIMEOUT" });
    await server.configure(user('subscribe: [">"]'));
    server.signal("SIGHUP");
    await a.names.register("back", a.spawn());
    await b.names.waitFor("back");
  });

  test("a connected node that loses its publish permission reports a disconnect", async () => {
    const server = keep(await NatsServer.start({ config: user('publish: [">"]') }));
    const [a, b] = [await join(server, "a", login), await join(server, "b", login)];
    await server.configure(user('publish: ["_INBOX_rc.>"]'));
    server.signal("SIGHUP");
    await eventually(() => logged.some((line) => /is disconnected from the others.*Publish to/.test(line)));
    await server.configure(user('publish: [">"]'));
    server.signal("SIGHUP");
    await a.names.register("back", a.spawn());
    await b.names.waitFor("back");
  });
});

describe("two nodes on one user-supplied connection", () => {
  test.each([
    ["nats 2", connectV2],
    ["nats 3", connectV3],
  ])(
    "two nodes can share one NATS connection unless it has noEcho set (client library: %s)",
    async (_name, connect) => {
      const server = keep(await NatsServer.start());
      for (const noEcho of [false, true]) {
        const connection = await connect({ servers: server.url, noEcho });
        keep({ [Symbol.asyncDispose]: () => connection.close() });
        const first = await join(server, "first", { connection });
        if (noEcho) {
          await expect(join(server, "second", { connection })).rejects.toThrow(/noEcho/);
          await first.stop();
          await (await join(server, "second", { connection })).stop();
        } else {
          const second = await join(server, "second", { connection });
          await first.names.register("job", first.spawn());
          await expect(second.names.register("job", second.spawn())).rejects.toMatchObject({
            code: "NAME_TAKEN",
          });
          await Promise.all([first.stop(), second.stop()]);
        }
      }
    },
  );
});
