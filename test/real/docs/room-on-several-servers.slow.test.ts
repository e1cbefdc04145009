import { once } from "node:events";
import { readFileSync } from "node:fs";
import { cp } from "node:fs/promises";
import { resolve } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { WebSocket } from "ws";
import { type ClusterNode, LimitExceededError, type Process, TimeoutError } from "../../../src/index.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";
import { codeOf, DocReader } from "../../support/docs/doc-reader.ts";
import { Programs } from "../../support/docs/sample-runner.ts";
import { eventually } from "../../support/eventually.ts";
import { PackedArchive } from "../../support/package/packed-archive.ts";
import type { OsProcess } from "../../support/processes/os-process.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const PAGE = "docs/guides/room-on-several-servers.md";
const EXAMPLE = "examples/room-on-several-servers";
const MODULES = ["rooms.mjs", "follow.mjs", "presence.mjs"];
const DEPLOY_SEEDS = 16;
/** About one round trip in a simulation, so that a request and the news of a drain often cross. */
const ROUND_TRIP_MS = 10;

type Update = { readonly lines: readonly string[] } | { readonly line: string };

/** The exports of the guide's modules. */
interface Guide {
  hostRooms(node: ClusterNode): void;
  startRoom(node: ClusterNode, id: string): Promise<void>;
  follow(node: ClusterNode, id: string, signal?: AbortSignal): AsyncIterable<Update>;
  sharePresence(
    node: ClusterNode,
  ): (topic: string, user: string, socket: { send(text: string): void }, connection: Process) => void;
}

let guide: Guide;

function sourceOf(name: string): string {
  return readFileSync(`${EXAMPLE}/${name}`, "utf8");
}

beforeAll(async () => {
  const programs = new Programs("room");
  const modules = MODULES.map((name) => import(resolve(programs.write(name, sourceOf(name)))));
  guide = Object.assign({}, ...(await Promise.all(modules)));
  return () => programs.end();
});

/** What a reader of `follow` shows. */
class View {
  lines: readonly string[] = [];
  snapshots = 0;
  /** The lines after each update. */
  readonly history: (readonly string[])[] = [];

  apply(update: Update): void {
    if ("lines" in update) this.snapshots += 1;
    this.lines = "lines" in update ? update.lines : [...this.lines, update.line];
    this.history.push(this.lines);
  }
}

function follow(node: ClusterNode, id: string): View {
  const view = new View();
  void (async () => {
    for await (const update of guide.follow(node, id)) view.apply(update);
  })();
  return view;
}

function say(node: ClusterNode, id: string, line: string): Promise<unknown> {
  return node.call({ name: `room:${id}` }, { kind: "say", line });
}

function nodesOf(sim: Simulation): readonly [ClusterNode, ClusterNode, ClusterNode] {
  const [first, second, third] = sim.nodes;
  return first && second && third ? [first, second, third] : expect.unreachable("three nodes");
}

/** Runs the guide's host on a node, and records the rooms that it spawns after the drain has begun. */
class Host {
  readonly node: ClusterNode;
  readonly lateRooms: Process[] = [];
  #isDraining = false;

  constructor(node: ClusterNode) {
    this.node = node;
    guide.hostRooms(node);
    const spawn = node.spawn.bind(node);
    node.spawn = (...args: Parameters<ClusterNode["spawn"]>) => {
      const room = spawn(...args);
      if (this.#isDraining) this.lateRooms.push(room);
      return room;
    };
  }

  drain(): Promise<void> {
    this.#isDraining = true;
    return this.node.drain({ acceptMs: 1_000 });
  }
}

/** Starts a room, and writes to it while `isBusy()`. Readers join at the start and at a random line. */
async function useRoom(sim: Simulation, clients: readonly ClusterNode[], id: string, isBusy: () => boolean) {
  await Promise.all(clients.map((client) => guide.startRoom(client, id)));
  const views = [follow(sim.pick(clients), id)];
  const said: string[] = [];
  // The guide's room keeps only its last 100 lines.
  while (isBusy() && said.length < 100) {
    said.push(`${said.length}`);
    await say(sim.pick(clients), id, `${said.length - 1}`);
    if (sim.random() < 0.05) views.push(follow(sim.pick(clients), id));
    await sim.sleep(sim.random() * 3 * ROUND_TRIP_MS);
  }
  return { id, said, views };
}

test("the guide prints the example's modules", () => {
  const printed = ["rooms.mjs", "follow.mjs"].map((name) => `// ${name}\n${sourceOf(name)}`);
  expect(codeOf(readFileSync(PAGE, "utf8")).files).toEqual(printed);
});

test.each([
  { servers: "one server", batches: [1, 1, 1] },
  { servers: "two servers", batches: [2, 1] },
])("a deploy of $servers at a time fails no start or call, and loses no line", async ({ batches }) => {
  let lateRooms = 0;
  await simulate({
    seeds: DEPLOY_SEEDS,
    nodes: 5,
    async workload(sim) {
      const clients = sim.nodes.slice(0, 2);
      const old = sim.nodes.slice(2).map((node) => new Host(node));
      const fresh: Host[] = [];
      await sim.settle();
      let isDeploying = true;
      const rooms: ReturnType<typeof useRoom>[] = [];
      const addRoom = () => rooms.push(useRoom(sim, clients, `${rooms.length}`, () => isDeploying));

      for (const size of batches) {
        const batch = old.slice(fresh.length, fresh.length + size);
        for (const { node } of batch) fresh.push(new Host(await sim.start(`new-${node.name}`)));
        addRoom();
        await sim.sleep(10 * ROUND_TRIP_MS);
        addRoom();
        const drains = batch.map(async (host) => {
          await sim.sleep(sim.random() * 2 * ROUND_TRIP_MS);
          await host.drain();
        });
        await Promise.all(drains);
      }
      isDeploying = false;
      const used = await Promise.all(rooms);
      await sim.sleep(1_000);

      for (const { id, said, views } of used) {
        const state = await sim.pick(clients).call({ name: `room:${id}` }, { kind: "snapshot" });
        expect(state).toMatchObject({ seq: said.length, lines: said });
        for (const { history, lines } of views) {
          expect(lines).toEqual(said);
          for (const shown of history) expect(shown).toEqual(said.slice(0, shown.length));
        }
      }
      // A process that was left over would end only with its node, with the reason `shutdown`.
      for (const room of old.flatMap((host) => host.lateRooms)) {
        expect(await room.exited).toEqual({ kind: "normal" });
        lateRooms += 1;
      }
      const processes = fresh.reduce((sum, { node }) => sum + node.stats().processes, 0);
      expect(processes, "one for each host and each room").toBe(fresh.length + used.length);
    },
  });
  expect(lateRooms, "requests that met a host which had begun to drain").toBeGreaterThan(0);
});

test("a moving room survives a drain of its next host, before, during or after the transfer", async () => {
  const outcomes = new Set<string>();
  await simulate({
    seeds: 60,
    async workload(sim) {
      const [a, b, c] = nodesOf(sim);
      const first = new Host(a);
      await guide.startRoom(a, "42");
      await say(a, "42", "hello");
      const [second] = [new Host(b), new Host(c)];
      const transfer = b.names.transfer.bind(b.names);
      b.names.transfer = (...args) => {
        const result = transfer(...args);
        void result.then(
          () => outcomes.add("transferred"),
          (error: Error) => outcomes.add(error.name),
        );
        return result;
      };
      await sim.settle();

      const later = sim.sleep(sim.random() * 2 * ROUND_TRIP_MS).then(() => second.drain());
      await Promise.all([first.drain(), later]);
      expect(c.names.whereis("room:42")?.node).toBe(c.id);
      expect(await c.call({ name: "room:42" }, { kind: "snapshot" })).toMatchObject({ lines: ["hello"] });
      for (const room of second.lateRooms) expect(await room.exited).toEqual({ kind: "normal" });
    },
  });
  expect([...outcomes].sort()).toEqual(["BusClosedError", "NodeDownError", "transferred"]);
});

test("the last server drains at once, although its room cannot move", async () => {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const [a, b] = nodesOf(sim);
      const host = new Host(a);
      await guide.startRoom(a, "42");
      const beganMs = sim.nowMs;
      await host.drain();
      expect(sim.nowMs - beganMs).toBeLessThan(1_000);
      await sim.settle();
      await expect(guide.startRoom(b, "42")).rejects.toThrow("No server can take room 42.");
    },
  });
});

test("a joiner gets a line from a new host that is slow to learn of the subscription", async () => {
  await simulate({
    seeds: 10,
    nodes: 4,
    async workload(sim) {
      const [a, b, joiner] = nodesOf(sim);
      const first = new Host(a);
      await guide.startRoom(a, "42");
      guide.hostRooms(b);
      await sim.settle();

      sim.clog(joiner, b, 500);
      const view = follow(joiner, "42");
      await sim.eventually(() => view.snapshots === 1);
      await Promise.all([first.drain(), sim.sleep(100).then(() => say(b, "42", "hello"))]);
      await sim.eventually(() => view.lines.length > 0);
      expect(view.history).toEqual([[], ["hello"]]);
    },
  });
});

test("a reader recovers from a lost update, and from a crash of the room", async () => {
  await simulate({
    seeds: 3,
    async workload(sim) {
      const [a, b, reader] = nodesOf(sim);
      guide.hostRooms(a);
      await guide.startRoom(a, "42");
      const view = follow(reader, "42");
      await sim.eventually(() => view.snapshots === 1);

      sim.disconnect(reader);
      await sim.eventually(() => a.nodes().every(({ id }) => id !== reader.id));
      await say(a, "42", "lost");
      sim.reconnect(reader);
      await sim.settle();
      await say(a, "42", "next");
      await sim.settle();
      expect(view.history).toEqual([[], ["lost", "next"]]);

      sim.kill(a);
      guide.hostRooms(b);
      await sim.eventually(() => b.names.whereis("room:42") === undefined);
      await guide.startRoom(b, "42");
      await say(b, "42", "again");
      await sim.settle();
      expect(view.lines).toEqual(["again"]);
    },
  });
});

test("a hanging node without rooms delays a join, a start and a move by about 8 s", async () => {
  await simulate({
    seeds: 3,
    async workload(sim) {
      const [a, b, hanging] = nodesOf(sim);
      const first = new Host(a);
      await guide.startRoom(a, "42");
      guide.hostRooms(b);
      await sim.settle();

      sim.pause(hanging);
      const beganMs = sim.nowMs;
      const moved = first.drain();
      const blocked = expect(say(a, "42", "late")).rejects.toThrow(TimeoutError);
      const view = follow(b, "42");
      const waits = [moved, guide.startRoom(b, "7"), sim.eventually(() => view.snapshots === 1)];
      for (const tookMs of await Promise.all(waits.map((wait) => wait.then(() => sim.nowMs - beganMs)))) {
        expect(tookMs).toBeGreaterThan(6_500);
        expect(tookMs).toBeLessThan(8_500);
      }
      await blocked;
    },
  });
});

test("a room's sockets share one watch, which ends with the last of them", async () => {
  await simulate({
    seeds: 1,
    options: { limits: { watches: 1 } },
    async workload(sim) {
      const [node] = nodesOf(sim);
      guide.hostRooms(node);
      await guide.startRoom(node, "42");
      const addSocket = guide.sharePresence(node);
      const lists = new Map<string, unknown>();
      const connect = (topic: string, user: string): Process => {
        const connection = node.spawn();
        addSocket(topic, user, { send: (text) => lists.set(user, JSON.parse(text).online) }, connection);
        return connection;
      };

      const [ann, bob] = [connect("room:42", "ann"), connect("room:42", "bob")];
      const view = follow(node, "42");
      await sim.sleep(1_000);
      expect(view.snapshots, "a subscription is no watch").toBe(1);
      expect([...lists.values()]).toEqual([0, 1].map(() => ["ann", "bob"]));

      ann.exit();
      await sim.settle();
      expect(Object.fromEntries(lists)).toEqual({ ann: ["ann", "bob"], bob: ["bob"] });
      expect(() => connect("room:7", "cat")).toThrow(LimitExceededError);

      bob.exit();
      await sim.settle();
      connect("room:8", "dan");
      await sim.settle();
      expect(lists.get("dan")).toEqual(["dan"]);
    },
  });
});

/** A plain WebSocket client of the guide's server. */
class Client extends View {
  readonly socket: WebSocket;
  readonly closed: Promise<unknown>;
  online: readonly string[] = [];

  constructor(port: number, path: string) {
    super();
    this.socket = new WebSocket(`ws://127.0.0.1:${port}${path}`).on("message", (data) => {
      const message = JSON.parse(String(data));
      if ("online" in message) this.online = message.online.sort();
      else this.apply(message);
    });
    this.closed = once(this.socket, "close");
  }

  shows(online: string, lines: readonly string[]): Promise<void> {
    return eventually(
      () => this.snapshots > 0 && `${this.online}` === online && `${this.lines}` === `${lines}`,
      { what: () => `online: ${this.online}; lines: ${this.lines}` },
    );
  }
}

test.for(["NATS", "the embedded bus"])(
  "on %s, WebSockets see the lines and who is online through a deploy",
  async (bus, { onTestFinished }) => {
    const archive = await PackedArchive.create();
    onTestFinished(() => archive.remove());
    await using nats = bus === "NATS" ? await NatsServer.start() : undefined;
    await using reader = await DocReader.open(archive, `${EXAMPLE}/README.md`);
    if (nats !== undefined) reader.env["NATS_URL"] = nats.url;
    await cp(EXAMPLE, reader.folder, { recursive: true });
    const [east, west] = [await reader.port(3001), await reader.port(3002)];
    const start = async (printedPort: number): Promise<OsProcess> => {
      const server = reader.start(`node server.mjs ${printedPort}`);
      await server.says("ready");
      return server;
    };
    const interrupt = async (server: OsProcess): Promise<void> => {
      server.signal("SIGINT");
      expect(await server.ended(), server.output).toBe(0);
      expect(server.output).not.toContain("Error");
    };

    // The room starts on the only server, so each of the two restarts moves it.
    const first = await start(3001);
    let ann = new Client(east, "/42/ann");
    await once(ann.socket, "open");
    ann.socket.send("one");
    await ann.shows("ann", ["one"]);
    const second = await start(3002);
    let bob = new Client(west, "/42/bob");
    for (const client of [ann, bob]) await client.shows("ann,bob", ["one"]);

    await Promise.all([interrupt(first), ann.closed]);
    bob.socket.send("two");
    await bob.shows("bob", ["one", "two"]);
    await start(3001);
    ann = new Client(east, "/42/ann");
    for (const client of [ann, bob]) await client.shows("ann,bob", ["one", "two"]);

    await Promise.all([interrupt(second), bob.closed]);
    await start(3002);
    bob = new Client(west, "/42/bob");
    const elsewhere = new Client(west, "/7/cat");
    ann.socket.send("three");
    for (const client of [ann, bob]) await client.shows("ann,bob", ["one", "two", "three"]);
    await elsewhere.shows("cat", []);

    // An oversized line and a missing user close only their own sockets.
    bob.socket.send("x".repeat(1_001));
    await Promise.all([bob.closed, new Client(west, "/42").closed]);
    await ann.shows("ann", ["one", "two", "three"]);
    elsewhere.socket.send("still here");
    await elsewhere.shows("cat", ["still here"]);
  },
);
