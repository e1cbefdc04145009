import { createServer } from "node:http";
import { describe, expect, test } from "vitest";
import { WebSocket } from "ws";
import { z } from "zod";
import { type ChannelsOptions, createChannels, type User } from "../../../../src/channels.ts";
import { type ConnectOptions, connect } from "../../../../src/channels-client.ts";
import type { ClusterNode } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

type Member = User & { role?: string };
type Verify = ChannelsOptions<Member>["connect"];

const logger = { debug() {}, info() {}, warn() {}, error() {} };
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Makes a client poll. */
class BlockedWebSocket extends WebSocket {
  constructor() {
    super("ws://127.0.0.1:3000/blocked");
  }
}

/** The server `web`, whose users are in `database`. A token is the user's id, followed by anything after a colon. */
function setUp(sim: Simulation) {
  const [web, admin] = sim.nodes as [ClusterNode, ClusterNode];
  const database = {
    banned: new Set<string>(),
    checkedAtMs: [] as number[],
    find(token = ""): Member | undefined {
      const [id = ""] = token.split(":");
      return database.banned.has(id) ? undefined : { id };
    },
    verify: (({ token }) => database.find(token)) as Verify,
  };
  const verify: Verify = (request) => {
    database.checkedAtMs.push(sim.nowMs);
    return database.verify(request);
  };
  const appOn = (node: ClusterNode) =>
    createChannels(node, { connect: verify, logger }).channel("room", {
      join: () => true,
      accepts: { role: z.object({}) },
      on: { role: (_, { user }) => user.role ?? "none" },
    });
  const server = appOn(web).attach(createServer((_, response) => response.writeHead(404).end()).listen(3000));
  const clients: { close(): void }[] = [];
  async function open(options: ConnectOptions) {
    const client = connect<typeof server>("http://127.0.0.1:3000/socket", {
      transport: WebSocket,
      ...options,
    });
    clients.push(client);
    const room = client.channel("room");
    room.subscribe(() => {});
    await sim.eventually(() => room.get().status === "live");
    const changes: string[] = [];
    client.connection.subscribe(({ status }) => changes.push(status));
    changes.length = 0;
    return { changes, client, room, status: () => client.connection.get().status };
  }
  async function inOutage(action: () => unknown = () => {}, cut = () => sim.disconnect(web), ms = 3_000) {
    cut();
    await sim.sleep(ms);
    await action();
    sim.heal();
    await sim.sleep(15_000);
  }
  return { admin, appOn, clients, database, inOutage, open, server, sim, web };
}
type Stage = ReturnType<typeof setUp>;

async function withServer(run: (stage: Stage) => Promise<void>, nodes = 2): Promise<void> {
  await simulate({
    seeds: 1,
    nodes,
    withinMs: 7_200_000,
    options: { logger },
    async workload(sim) {
      const stage = setUp(sim);
      await run(stage);
      for (const client of stage.clients) client.close();
    },
  });
}

function failDatabase(): never {
  throw new Error("The database is down.");
}

describe.each<[string, ConnectOptions]>([
  ["websocket", {}],
  ["longpoll", { transport: BlockedWebSocket }],
])("over %s", (transport, options) => {
  test.each<[string, (stage: Stage) => void, number]>([
    ["its server is off the bus", ({ sim, web }) => sim.disconnect(web), 3_000],
    ["the network is split", ({ admin, sim, web }) => sim.partition([web], [admin]), 10_000],
  ])("a ban while %s closes only that user's connection", (_, cut, ms) =>
    withServer(async (stage) => {
      const { admin, appOn, database, inOutage, open } = stage;
      const app = appOn(admin);
      const ann = await open({ ...options, token: () => "ann" });
      const eve = await open({ ...options, token: () => "eve" });
      const ban = () => {
        database.banned.add("eve");
        app.disconnect("eve");
      };
      await inOutage(ban, () => cut(stage), ms);
      expect([eve.status(), ann.changes]).toEqual(["refused", []]);
      expect(ann.client.connection.get()).toMatchObject({ transport });
    }),
  );

  test("a client whose token was good for one use stays with a new one, unless it is banned", () =>
    withServer(async ({ database, inOutage, open }) => {
      const used = new Set<unknown>();
      database.verify = ({ token }) =>
        used.has(token) ? undefined : used.add(token) && database.find(token);
      let tickets = 0;
      const ann = await open({ ...options, token: () => `ann:${++tickets}` });
      const eve = await open({ ...options, token: () => `eve:${++tickets}` });
      await inOutage(() => database.banned.add("eve"));
      expect([eve.status(), ann.changes, await ann.room.push("role", {})]).toEqual(["refused", [], "none"]);
    }));
});

describe.each(["drains", "crashes"])("if the node that bans then %s", (ending) => {
  async function ban({ appOn, database, sim }: Stage, node: ClusterNode): Promise<void> {
    database.banned.add("eve");
    appOn(node).disconnect("eve");
    if (ending === "drains") await node.drain();
    else sim.kill(node);
  }

  test.each<[string, (stage: Stage) => void]>([
    ["off the bus", ({ sim, web }) => sim.disconnect(web)],
    ["blocked", ({ sim, web }) => sim.pause(web)],
  ])("a lone server notices a ban by a script that ran while it was %s", (_, cut) =>
    withServer(async (stage) => {
      const { inOutage, open, sim, web } = stage;
      const ann = await open({ token: () => "ann" });
      const eve = await open({ token: () => "eve" });
      const runScript = async () => {
        await ban(stage, await sim.start("script"));
        sim.resume(web);
      };
      await inOutage(runScript, () => cut(stage), 1_000);
      expect([eve.status(), ann.changes]).toEqual(["refused", []]);
    }, 1),
  );

  test("a server notices a ban from the other side of a split", () =>
    withServer(async (stage) => {
      const { admin, inOutage, open, sim, web } = stage;
      const ann = await open({ token: () => "ann" });
      const eve = await open({ token: () => "eve" });
      const split = () => sim.partition([web], [admin]);
      await inOutage(() => ban(stage, admin), split, 1_000);
      expect([eve.status(), ann.changes]).toEqual(["refused", []]);
    }));
});

test("nodes that start and drain cause no recheck", () =>
  withServer(async ({ admin, database, open, sim }) => {
    await open({ token: () => "ann" });
    await (await sim.start("script")).drain();
    await admin.drain();
    await sim.sleep(30_000);
    expect(database.checkedAtMs).toHaveLength(1);
  }));

test.each(["2.0.0", "2.2.0"])("a banned client of version %s that sends no new token is closed", (version) =>
  withServer(async ({ database, inOutage, server, sim }) => {
    const socket = new WebSocket(`ws://127.0.0.1:3000/socket/websocket?vsn=${version}&token=eve`);
    await sim.eventually(() => socket.readyState === WebSocket.OPEN);
    await inOutage(() => database.banned.add("eve"));
    expect([socket.readyState, server.stats().closed.disconnected]).toEqual([WebSocket.CLOSED, 1]);
  }),
);

test("a client whose connect was running during the gap is checked again", () =>
  withServer(async ({ database, server, sim, web }) => {
    database.verify = ({ token }) => {
      const user = database.find(token);
      return user && sleep(9_000).then(() => user);
    };
    const socket = new WebSocket("ws://127.0.0.1:3000/socket/websocket?vsn=2.0.0&token=eve");
    sim.disconnect(web);
    await sim.sleep(3_000);
    database.banned.add("eve");
    sim.heal();
    await sim.sleep(15_000);
    expect([socket.readyState, server.stats().closed.disconnected]).toEqual([WebSocket.CLOSED, 1]);
  }));

test("a banned client cannot put off its recheck with renewals", () =>
  withServer(async ({ database, inOutage, server, sim }) => {
    database.verify = async ({ token }) => {
      await sleep(500);
      return database.find(token) && { id: "eve", expiresMs: Date.now() + 600_000 };
    };
    const socket = new WebSocket("ws://127.0.0.1:3000/socket/websocket?vsn=2.2.0&token=eve");
    await sim.eventually(() => socket.readyState === WebSocket.OPEN);
    const renew = () => socket.send(JSON.stringify([null, "1", "phoenix", "renew", { token: "eve:2" }]));
    socket.on("message", renew);
    await inOutage(() => {
      database.banned.add("eve");
      renew();
    });
    expect(server.stats().closed.disconnected).toBe(1);
  }));

test.each([false, true])("a user gets the rights that changed in a gap (expires: %s)", (expires) =>
  withServer(async ({ database, inOutage, open }) => {
    let role = "admin";
    database.verify = () => ({ id: "ann", role, ...(expires && { expiresMs: Date.now() + 600_000 }) });
    const ann = await open({ token: () => "ann" });
    await inOutage(() => (role = "reader"));
    expect([await ann.room.push("role", {}), ann.changes]).toEqual(["reader", []]);
  }),
);

test("a recheck does not extend a login", () =>
  withServer(async ({ database, inOutage, open, server, sim }) => {
    database.verify = () => ({ id: "ann", expiresMs: Date.now() + 20_000 });
    await open({ token: () => "ann" });
    await inOutage();
    await sim.sleep(3_000);
    expect(server.stats().closed.expired).toBe(1);
  }));

test("a recheck uses the token of the last renewal", () =>
  withServer(async ({ database, inOutage, open, sim }) => {
    let refusals = 0;
    database.verify = ({ token }) => {
      if (Number(token) > Date.now()) return { id: "ann", expiresMs: Number(token) };
      refusals += 1;
      return undefined;
    };
    const ann = await open({ token: () => String(Date.now() + 30_000) });
    await sim.sleep(100_000);
    await inOutage();
    expect([ann.changes, refusals]).toEqual([[], 0]);
  }));

test("guests stay despite their new ids, but not a user who has become a guest", () =>
  withServer(async ({ database, inOutage, open, server }) => {
    let guests = 0;
    database.verify = ({ params: { session } }) =>
      (session && database.find(session)) || { id: `guest${++guests}` };
    const guest = await open({});
    const eve = await open({ params: { session: "eve" } });
    await inOutage(() => database.banned.add("eve"));
    expect([guest.changes, eve.changes]).toEqual([[], ["connecting", "connected"]]);
    expect(server.stats().closed.disconnected).toBe(1);
  }));

test.each<[string, Verify]>([
  ["throws", failDatabase],
  ["hangs", () => new Promise(() => {})],
  [
    "refuses old tokens, and throws for new ones",
    ({ token }) => (token?.endsWith(":0") ? undefined : failDatabase()),
  ],
])("while connect %s, all clients stay, and the ban acts afterwards", (_, inFailure) =>
  withServer(async ({ database, inOutage, open, sim }) => {
    let generation = 0;
    const ann = await open({ token: () => `ann:${generation}` });
    const eve = await open({ token: () => `eve:${generation}` });
    const { verify } = database;
    await inOutage(() => {
      generation += 1;
      database.banned.add("eve");
      database.verify = inFailure;
    });
    await sim.sleep(900_000);
    expect([ann.changes, eve.changes]).toEqual([[], []]);
    database.verify = verify;
    await sim.sleep(15_000);
    expect([ann.changes, eve.status()]).toEqual([[], "refused"]);
  }),
);

test("an error that connect throws only for one login ends it after ten minutes", () =>
  withServer(async ({ database, inOutage, open, server, sim }) => {
    database.verify = ({ token }) => database.find(token) ?? failDatabase();
    const eve = await open({ token: () => "eve" });
    await inOutage(() => database.banned.add("eve"));
    await open({ token: () => "ann" });
    await sim.sleep(600_000);
    expect(eve.changes).toEqual([]);
    await open({ token: () => "bob" });
    await sim.sleep(5_000);
    expect([eve.status(), server.stats().closed.disconnected]).toEqual(["connecting", 1]);
  }));

test("rechecks are spread over time, and slow down while connect fails", () =>
  withServer(async ({ database, inOutage, server, sim }) => {
    const sockets = Array.from(
      { length: 100 },
      (_, index) => new WebSocket(`ws://127.0.0.1:3000/socket/websocket?vsn=2.0.0&token=user${index}`),
    );
    await sim.eventually(() => server.stats().webSockets === sockets.length);
    const { checkedAtMs } = database;
    const mostWithin = (ms: number) =>
      Math.max(...checkedAtMs.map((from) => checkedAtMs.filter((at) => at >= from && at < from + ms).length));
    await inOutage(() => checkedAtMs.splice(0));
    expect([checkedAtMs.length, mostWithin(49)]).toEqual([100, 20]);
    database.verify = failDatabase;
    await inOutage(() => checkedAtMs.splice(0));
    expect([mostWithin(999), server.stats().webSockets]).toEqual([20, 100]);
    for (const socket of sockets) socket.close();
  }));
