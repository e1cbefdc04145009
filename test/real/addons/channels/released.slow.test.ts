import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { WebSocket } from "ws";
import { z } from "zod";
import { createChannels } from "../../../../src/channels.ts";
import { connect } from "../../../../src/channels-client.ts";
import {
  checked,
  defineObject,
  embeddedBus,
  fileObjects,
  natsBus,
  startNode,
} from "../../../../src/index.ts";
import { loggerTo } from "../../../support/channels/channels-fixture.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { describeUnless } from "../../../support/optional.ts";
import { buildRelease, RELEASE, whyNoRelease } from "../../../support/package/released-build.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

const current = {
  checked,
  connect,
  createChannels,
  defineObject,
  embeddedBus,
  fileObjects,
  natsBus,
  startNode,
};
type Version = typeof current;

const SHORT_LOGIN_MS = 500;
const RECENT = 20;

/** Several nodes that share their histories. */
interface Cluster {
  readonly name: string;
  readonly natsUrl: string;
  readonly storeFolder: string | undefined;
}

/** A token is a user's name. `revoked` is refused, and `short` is ann's for a short time. */
async function serve(version: Version, cluster?: Cluster) {
  const problems: string[] = [];
  const tokens: unknown[] = [];
  const logger = loggerTo(problems);
  const bus = cluster
    ? version.natsBus({ servers: cluster.natsUrl })
    : version.embeddedBus({ port: await freePort() });
  const node = await version.startNode({
    cluster: "released",
    bus,
    logger,
    ...(cluster ? { name: cluster.name } : { failureDetection: { discoveryMs: 50 } }),
  });
  const List = version.defineObject("list", {
    state: () => ({ todos: [] as string[] }),
    calls: { add: version.checked(z.string(), (self, text) => self.state.todos.push(text)) },
    reads: { todos: (state) => state.todos },
  });
  node.host(List);
  const Line = z.object({ text: z.string() });
  const server = createServer((_request, response) => response.writeHead(404).end());
  const app = version
    .createChannels(node, {
      logger,
      ...(cluster?.storeFolder && { store: version.fileObjects(cluster.storeFolder) }),
      connect({ token = "" }) {
        tokens.push(token);
        if (token === "short") return { id: "ann", token, expiresMs: Date.now() + SHORT_LOGIN_MS };
        return token === "revoked" ? undefined : { id: token, token };
      },
    })
    .channel("room:*", {
      history: true,
      recent: RECENT,
      presence: true,
      join: () => true,
      accepts: { say: Line, showToken: z.object({}) },
      emits: { said: Line },
      on: {
        say: (line, { broadcast }) => broadcast("said", line),
        showToken: (_input, { user }) => user.token,
      },
    })
    .live("list:*", List, { join: () => true, read: "todos", calls: ["add"] })
    .attach(server);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const stop = async () => {
    await app.close();
    await node.stop();
    server.close().closeAllConnections();
  };
  return { app, node, port: (server.address() as AddressInfo).port, problems, server, stop, tokens };
}

type Served = Awaited<ReturnType<typeof serve>>;

describeUnless(whyNoRelease(RELEASE), `release ${RELEASE}`, () => testBeside(RELEASE));

function testBeside(commit: string): void {
  const versions = { current, released: current };

  beforeAll(async () => {
    const folder = await buildRelease(commit, "channels", "channels-client");
    const modules = ["index", "channels", "channels-client"].map((name) => import(`${folder}/${name}.js`));
    versions.released = Object.assign({}, ...(await Promise.all(modules)));
  });

  test.each(["without", "with"])(
    "histories %s a store move between the two versions in both directions",
    async (kind) => {
      await using nats = await NatsServer.start();
      const folder = mkdtempSync(join(tmpdir(), "histories-"));
      onTestFinished(() => rmSync(folder, { recursive: true }));
      // Of so many rooms, each node owns some.
      const topics = Array.from({ length: 12 }, (_, index) => `room:${index}` as const);
      const sent: string[] = [];
      const running: Served[] = [];
      const heard = new Map<Served, string[][]>();
      await using _nodes = {
        [Symbol.asyncDispose]: async () => void (await Promise.all(running.map(({ stop }) => stop()))),
      };
      for (const [step, version] of (["released", "current", "released", "current"] as const).entries()) {
        const storeFolder = kind === "with" ? folder : undefined;
        const served = await serve(versions[version], { name: `n${step}`, natsUrl: nats.url, storeFolder });
        running.push(served);
        const url = `http://127.0.0.1:${served.port}/socket`;
        const client = connect<Served["app"]>(url, { token: () => "ann", transport: WebSocket });
        onTestFinished(() => client.close());
        const rooms = topics.map((topic) => {
          const seen: string[] = [];
          const room = client.channel(topic, {}, { recent: RECENT });
          room.on("reset", () => seen.push("reset"));
          room.on("said", ({ text }) => seen.push(text));
          return seen;
        });
        heard.set(served, rooms);
        const hasAll = () =>
          running.flatMap((one) => heard.get(one) ?? []).every((seen) => seen.length > sent.length);
        await eventually(hasAll);
        for (const { app, node } of running) {
          const text = `${node.name} in step ${step}`;
          sent.push(text);
          await Promise.all(topics.map((topic) => app.to(topic).broadcast("said", { text })));
          await eventually(hasAll);
        }
        for (const one of running) expect(heard.get(one)).toEqual(topics.map(() => ["reset", ...sent]));
        const [previous] = running.splice(0, running.length - 1);
        await previous?.node.drain();
        await previous?.stop();
      }
    },
  );

  describe.each([
    ["released", "current", "WebSocket"],
    ["released", "current", "long polling"],
    ["current", "released", "WebSocket"],
    ["current", "released", "long polling"],
  ] as const)("the %s client with the %s server over %s", (clientVersion, serverVersion, transport) => {
    const pair = `the ${clientVersion} client with the ${serverVersion} server over ${transport}`;
    let served: Served;

    beforeAll(async () => {
      served = await serve(versions[serverVersion]);
      if (transport === "long polling") served.server.removeAllListeners("upgrade");
      return async () => {
        await served.stop();
        // A stall says something about the machine that runs the tests, and nothing about the two versions.
        expect(served.problems.filter((line) => !line.startsWith("The event loop was blocked"))).toEqual([]);
      };
    });

    function open(token: () => string, port = served.port) {
      const url = `http://127.0.0.1:${port}/socket`;
      const client = versions[clientVersion].connect<Served["app"]>(url, { token, transport: WebSocket });
      onTestFinished(() => client.close());
      return client;
    }

    test(`chat messages, presence and catch-up after an outage work between ${pair}`, async () => {
      await using proxy = await TcpProxy.start(served.port);
      const ann = open(() => "ann", proxy.port).channel("room:chat");
      const bob = open(() => "bob").channel("room:chat");
      const seen: string[] = [];
      ann.on("reset", () => seen.push("reset"));
      ann.on("said", ({ text }) => seen.push(text));
      bob.subscribe(() => {});
      await ann.push("say", { text: "one" });
      const present = () => Object.keys(ann.get().value ?? {}).sort();
      await eventually(() => seen.includes("one") && present().join() === "ann,bob");
      expect(served.app.stats()[transport === "WebSocket" ? "longPolls" : "webSockets"]).toBe(0);
      proxy.cut();
      await eventually(() => ann.get().status === "stale");
      for (const text of ["two", "three"]) await bob.push("say", { text });
      proxy.heal();
      await eventually(() => seen.includes("three"));
      await bob.push("say", { text: "four" });
      await eventually(() => seen.includes("four"));
      expect(seen).toEqual(["reset", "one", "two", "three", "four"]);
    });

    test(`durable object calls and live state updates work between ${pair}`, async () => {
      const list = open(() => "ann").live("list:home");
      list.subscribe(() => {});
      expect(await list.calls.add("milk")).toBe(1);
      expect(await list.calls.add("tea")).toBe(2);
      expect(list.get()).toEqual({ status: "live", value: ["milk", "tea"] });
      await expect(list.calls.add(7 as never)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
    });

    test.each([
      ["its token expires", "short"],
      ["a refused login", "revoked"],
    ])(`a channel client reconnects with a fresh auth token after %s (${pair})`, async (_label, first) => {
      const room = open(() => (served.tokens.includes(first) ? "ann" : first)).channel(`room:${first}`);
      served.tokens.length = 0;
      room.subscribe(() => {});
      await eventually(() => served.tokens.includes("ann") && room.get().status === "live");
      expect(served.tokens[0]).toBe(first);
      expect(await room.push("showToken", {})).toBe("ann");
    });
  });
}
