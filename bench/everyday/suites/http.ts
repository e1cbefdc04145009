import { createServer, type IncomingMessage, request } from "node:http";
import { json, text } from "node:stream/consumers";
import { setImmediate as nextTurn } from "node:timers/promises";
import { startService } from "../../../src/http.ts";
import { listen } from "../../channels/rooms.ts";
import type { Stage } from "../stage.ts";
import { afterChange, type Row, type Suite, times, toggle } from "../suite.ts";
import { addUsers, cycleOf, USERS } from "../users.ts";

const PAGE = 100;
const SPAWNS_PER_TURN = 10_000;
const UNLIMITED = 1_000_000;

/** Returns the body of the response. With a body of its own, the request is a POST. */
type Client = (path: string, body?: object) => Promise<string>;

export const http: Suite = {
  name: "http",
  unit: "names and members",
  sizes: [1_000, 100_000],
  async open(stage, size) {
    const { east, plain } = stage;
    const users = await addUsers(stage, size);
    const nameOf = cycleOf(users.keys());
    const echo = plain.serve("echo", (message: unknown) => message);
    const write = plain.replicate("users", users);
    const ours = await serveApi(stage);
    const theirs = await servePlain(async (incoming) => {
      if (incoming.method === "POST") return { result: await echo(await json(incoming)) };
      if (incoming.url !== "/") return users.get(incoming.url?.slice(1) ?? "");
      const items = [];
      for (const user of users.values()) if (items.push(user) === PAGE) break;
      return { items };
    });
    const isFull = (page: string): boolean => JSON.parse(page).items.length >= Math.min(size, PAGE);
    const pageOf = (what: string, path: string): Row => ({
      name: `a page of ${what}`,
      ours: async () => isFull(await ours(`${path}?limit=${PAGE}`)),
      beside: "an unsorted page of a Map",
      baseline: async () => isFull(await theirs("/")),
    });
    const [ofNames, ofMembers] = [
      pageOf("names", "/v1/names"),
      pageOf("members", `/v1/groups/${USERS}/members`),
    ];
    const guest = east.spawn();
    const changeName = toggle(
      () => east.names.register("guest", guest),
      () => east.names.unregister("guest"),
    );
    const changeMember = toggle(
      () => east.groups.join(USERS, guest),
      () => east.groups.leave(USERS, guest),
    );
    const plainChange = toggle(
      () => write("guest", { name: "guest", pid: guest.pid, meta: { number: 0 } }),
      () => write("guest"),
    );
    const callOf = (item: number) => ({ to: { name: nameOf(item) }, message: "hello" });
    return [
      {
        name: "whereis",
        ours: async (item) => (await ours(`/v1/names/${nameOf(item)}`)).includes('"pid"'),
        beside: "node:http and a Map",
        baseline: async (item) => (await theirs(`/${nameOf(item)}`)).includes('"pid"'),
      },
      {
        name: "call",
        ours: async (item) => (await ours("/v1/call", callOf(item))).includes("hello"),
        beside: "node:http and a request",
        baseline: async (item) => (await theirs("/", callOf(item))).includes("hello"),
      },
      ofNames,
      ofMembers,
      afterChange(ofNames, changeName, plainChange),
      afterChange(ofMembers, changeMember, plainChange),
    ];
  },
};

export const monitoring: Suite = {
  name: "monitoring",
  unit: "processes",
  // The default limit is a million, and the node has some processes of its own.
  sizes: [100_000, 990_000],
  async open(stage, size) {
    const { east } = stage;
    const handle = (): void => {};
    for (let count = 1; count <= size; count += 1) {
      east.spawn(handle);
      if (count % SPAWNS_PER_TURN === 0) await nextTurn();
    }
    const counters = times(40, (index) => [`counter_${index}`, size] as const);
    const ours = await serveApi(stage);
    const theirs = await servePlain(() => Object.fromEntries(counters));
    const plainScrape = {
      beside: "node:http and 40 counters",
      baseline: async () => (await theirs("/")).includes("counter_0"),
    };
    return [
      {
        name: "stats",
        ours: () => east.stats().processes >= size,
        beside: "an object of 40 counters",
        baseline: () => Object.fromEntries(counters)["counter_0"] === size,
      },
      { name: "/metrics", ours: async () => (await ours("/metrics")).includes("rollcall_"), ...plainScrape },
      { name: "/readyz", ours: async () => (await ours("/readyz")) !== "", ...plainScrape },
    ];
  },
};

async function serveApi({ east }: Stage): Promise<Client> {
  const limits = { requestsPerSecond: UNLIMITED, requestBurst: UNLIMITED };
  const { url, token } = await startService(east, { port: 0, limits });
  return clientOf(url, token);
}

async function servePlain(answer: (incoming: IncomingMessage) => unknown): Promise<Client> {
  const server = createServer(async (incoming, response) => {
    response.setHeader("content-type", "application/json").end(JSON.stringify(await answer(incoming)));
  });
  // A connection that the server closes as idle could meet the first request of the next round.
  server.keepAliveTimeout = 0;
  return clientOf(`http://127.0.0.1:${await listen(server)}`, "unchecked");
}

function clientOf(url: string, token: string | undefined): Client {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  return async (path, body) => {
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      request(new URL(path, url), { method: body === undefined ? "GET" : "POST", headers }, resolve)
        .on("error", reject)
        .end(JSON.stringify(body)),
    );
    const answer = await text(response);
    if (response.statusCode !== 200) throw new Error(`${path} answered ${response.statusCode}: ${answer}`);
    return answer;
  };
}
