import { Pool } from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import {
  type ClusterNode,
  checked,
  createPubSub,
  defineObject,
  embeddedBus,
  memoryObjects,
  startNode,
} from "../../../../src/index.ts";
import { postgresObjects } from "../../../../src/postgres.ts";
import { simulate } from "../../../../src/testing.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";

/* Typical first programs with objects, written as briefly as a user would write them. */

let node: ClusterNode;
let other: ClusterNode;

beforeAll(async () => {
  const bus = embeddedBus({ port: await freePort() });
  node = await startNode({ cluster: "programs", bus });
  other = await startNode({ cluster: "programs", bus });
});

afterAll(async () => {
  await other?.stop();
  await node?.stop();
});

test("a per-user session object in PostgreSQL has one owner at any instant", async () => {
  await using postgres = await PostgresServer.start();
  const pool = new Pool({ connectionString: postgres.url });
  const Session = defineObject("session", {
    strict: true,
    state: () => ({ devices: [] as string[] }),
    calls: {
      open(self, device: string) {
        if (!self.state.devices.includes(device)) self.state.devices.push(device);
        return self.state.devices.length;
      },
    },
    reads: { devices: (state) => state.devices },
  });
  const host = node.host(Session, { store: postgresObjects(pool) });
  const count: number = await node.object(Session, "ann").open("phone");
  const devices: string[] = await node.object(Session, "ann", { id: "x" }).devices();
  expect(count).toBe(1);
  expect(devices).toEqual(["phone"]);
  expect(await other.object(Session, "ann").open("phone")).toBe(1);
  await host.close();
  await pool.end();
});

test("a shared todo list object broadcasts changes only after saving them", async () => {
  const topics = createPubSub(node);
  const List = defineObject("list", {
    state: () => ({ allowed: [] as string[], todos: [] as { title: string; done: boolean }[] }),
    calls: {
      share(self, user: string) {
        self.state.allowed.push(user);
      },
      add: checked(z.object({ user: z.string(), title: z.string() }), (self, { user, title }) => {
        if (!self.state.allowed.includes(user)) throw new Error(`${user} may not write here`);
        self.state.todos.push({ title, done: false });
        self.after(() => topics.broadcast(`list:${String(self.key)}`, { added: title }));
      }),
    },
    reads: { todos: (state) => state.todos },
  });
  node.host(List, { store: memoryObjects() });
  const heard: unknown[] = [];
  createPubSub(other).subscribe("list:home", (message) => heard.push(message));
  await other.settled();

  await expect(node.object(List, "home").add({ user: "ann", title: "milk" })).rejects.toThrow(
    "ann may not write here",
  );
  await node.object(List, "home").share("ann");
  await node.object(List, "home").add({ user: "ann", title: "milk" });
  expect(await other.object(List, "home").todos()).toEqual([{ title: "milk", done: false }]);
  await eventually(() => heard.length > 0);
  expect(heard).toEqual([{ added: "milk" }]);
});

test("the example rate limiter, an in-memory durable object, is refilled by its alarm", async () => {
  const Limit = defineObject("limit", {
    state: () => ({ left: 100 }),
    onAlarm: (self) => {
      self.state.left = 100;
    },
    calls: {
      take(self) {
        if (self.alarmMs === undefined) self.alarm(60_000);
        if (self.state.left === 0) return false;
        self.state.left -= 1;
        return true;
      },
    },
  });
  const taken: number[] = [];
  await simulate({
    nodes: 2,
    seeds: 3,
    async workload(sim) {
      const [first, second] = sim.nodes as [ClusterNode, ClusterNode];
      first.host(Limit);
      const address = "192.0.2.7";
      const takeAll = async (): Promise<number> => {
        let count = 0;
        while (await second.object(Limit, ["ip", address]).take()) count += 1;
        return count;
      };
      taken.push(await takeAll());
      await sim.sleep(60_000);
      taken.push(await takeAll());
    },
  });
  expect(taken).toEqual(new Array(6).fill(100));
});
