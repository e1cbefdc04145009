// Adding, using and removing an item are:
//
// - a name: `register()`, `whereis()` on the other node, and `unregister()`;
// - a member of one group: `spawn()` and `join()`, its share of one `publish()` from the other node, and `exit()`;
// - a group of one process: `join()`, a `publish()` from the other node, and `leave()`;
// - a subscriber: `subscribe()` of a listener, its share of one `broadcast()` from the other node, and `unsubscribe()`;
// - an HTTP session: `POST`, `PUT` of a membership, and `DELETE`.
import { Agent, type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";
import { SESSION_TTL } from "../../src/addons/http/limits.ts";
import { startService } from "../../src/http.ts";
import { type ClusterNode, createPubSub, type Process, type Subscription } from "../../src/index.ts";
import { sendInLanes, sendInWindows } from "../load/sending.ts";
import { Arrivals } from "../measuring/arrivals.ts";

/** Something of which a node can have many. */
export interface Subject {
  readonly name: string;
  /** What a node allows by default, or is made for. */
  readonly most: number;
  /** The items belong to `here`. `there` is the cluster's other node. */
  open(here: ClusterNode, there: ClusterNode): Promise<Items>;
}

/** Each step is for all items. */
export interface Items {
  add(size: number): Promise<void>;
  use(size: number): Promise<void>;
  remove(size: number): Promise<void>;
  /** How many there are now: shows that the steps do what they say. */
  count(): number;
  close?(): Promise<void>;
}

const MILLION = 1_000_000;
const LANES = 256;
const WINDOW = 4_096;
const CONNECTIONS = 16;

function forAll(node: ClusterNode, size: number, step: (item: number) => void): Promise<void> {
  return sendInWindows(size, WINDOW, step, () => node.flushed());
}

async function delivered(arrivals: Arrivals, size: number, send: () => unknown): Promise<void> {
  arrivals.expect(size);
  await send();
  await arrivals.completion;
}

const names: Subject = {
  name: "names",
  most: MILLION,
  async open(here, there) {
    const holder = here.spawn();
    return {
      add: (size) => sendInLanes(size, LANES, (item) => here.names.register(`name-${item}`, holder)),
      use: (size) => forAll(there, size, (item) => there.names.whereis(`name-${item}`)),
      remove: (size) => sendInLanes(size, LANES, (item) => here.names.unregister(`name-${item}`)),
      count: () => there.names.count(),
    };
  },
};

const members: Subject = {
  name: "members of one group",
  most: MILLION,
  async open(here, there) {
    const arrivals = new Arrivals();
    const receive = (): void => arrivals.add();
    const processes: Process[] = [];
    return {
      add: (size) =>
        forAll(here, size, () => {
          const member = here.spawn(receive);
          processes.push(member);
          here.groups.join("group", member);
        }),
      use: (size) => delivered(arrivals, size, () => there.groups.publish("group", "hello")),
      remove: (size) => forAll(here, size, () => processes.pop()?.exit()),
      count: () => there.groups.count("group"),
    };
  },
};

const groups: Subject = {
  name: "groups of one process",
  most: MILLION,
  async open(here, there) {
    const arrivals = new Arrivals();
    const member = here.spawn(() => arrivals.add(), { mailbox: MILLION });
    const publish = (item: number): number => there.groups.publish(`group-${item}`, "hello");
    return {
      add: (size) => forAll(here, size, (item) => here.groups.join(`group-${item}`, member)),
      use: (size) => delivered(arrivals, size, () => forAll(there, size, publish)),
      remove: (size) => forAll(here, size, (item) => here.groups.leave(`group-${item}`, member)),
      count: () => there.groups.list().length,
    };
  },
};

const subscribers: Subject = {
  name: "subscribers of one topic",
  most: MILLION,
  async open(here, there) {
    const arrivals = new Arrivals();
    const receive = (): void => arrivals.add();
    const topics = createPubSub(here);
    const subscriptions: Subscription[] = [];
    return {
      add: (size) => forAll(here, size, () => subscriptions.push(topics.subscribe("topic", receive))),
      use: (size) => delivered(arrivals, size, () => createPubSub(there).broadcast("topic", "hello")),
      remove: (size) => forAll(here, size, () => subscriptions.pop()?.unsubscribe()),
      count: () => here.stats().subscriptions,
    };
  },
};

const sessions: Subject = {
  name: "HTTP sessions",
  most: 10_000,
  async open(here, _there) {
    const service = await startService(here, {
      port: 0,
      tokens: false,
      limits: { requestsPerSecond: MILLION },
    });
    const ownProcesses = here.stats().processes;
    // Not `fetch`, whose own work would hide that of the service.
    const agent = new Agent({ keepAlive: true });
    const ask = async (method: string, path: string, json?: object): Promise<string> => {
      const headers = json && { "content-type": "application/json" };
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        request(`${service.url}/v1/sessions${path}`, { method, agent, headers }, resolve)
          .on("error", reject)
          .end(json && JSON.stringify(json));
      });
      const body = await text(response);
      if ((response.statusCode ?? 0) >= 300) throw new Error(`${method} was refused: ${body}`);
      return body;
    };
    // With the default TTL, the first sessions can expire before the run closes them.
    const open = async (): Promise<string> =>
      JSON.parse(await ask("POST", "", { ttlMs: SESSION_TTL.max })).session;
    const ids: string[] = [];
    return {
      add: (size) => sendInLanes(size, CONNECTIONS, async () => ids.push(await open())),
      use: (size) => sendInLanes(size, CONNECTIONS, (item) => ask("PUT", `/${ids[item]}/groups/group`)),
      remove: (size) => sendInLanes(size, CONNECTIONS, () => ask("DELETE", `/${ids.pop()}`)),
      count: () => here.stats().processes - ownProcesses,
      close: () => service.close(),
    };
  },
};

export const SUBJECTS: readonly Subject[] = [names, members, groups, subscribers, sessions];
