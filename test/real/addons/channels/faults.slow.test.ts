import { isDeepStrictEqual } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { Routing } from "../../../../src/index.ts";
import { programOf } from "../../../programs/program.ts";
import type { ServerReport } from "../../../support/channels/channels-faults-app.ts";
import {
  PhoenixRecordingClient,
  type RecordingClient,
  type Request,
  RollcallRecordingClient,
} from "../../../support/channels/channels-faults-clients.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";
import { ROUTINGS } from "../../../support/routings.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";
import { repeated } from "../../../unit/marathon.ts";

interface Server {
  readonly process: OsProcess;
  readonly port: number;
}

/**
 * A server with a stock phoenix client and a Rollcall client. They connect through a proxy that acts as a load
 * balancer.
 */
interface Site {
  server: Server;
  readonly proxy: TcpProxy;
  readonly clients: readonly RecordingClient[];
}

const resources: AsyncDisposable[] = [];
const sites: Site[] = [];
const clients: RecordingClient[] = [];
let nats: NatsServer;
let redis: RedisServer;
let routing: Routing;
let shoutRounds = 0;

function own<T extends AsyncDisposable>(resource: T): T {
  resources.push(resource);
  return resource;
}

async function startServer(): Promise<Server> {
  const program = programOf(new URL("../../../support/channels/channels-faults-server.ts", import.meta.url));
  const process = own(new OsProcess([program, nats.url, redis.url, routing]));
  await process.says(/^port \d+\n/m);
  return { process, port: Number(/^port (\d+)/m.exec(process.stdout)?.[1]) };
}

async function setUp(): Promise<void> {
  [nats, redis] = await Promise.all([NatsServer.start().then(own), RedisServer.forObjects().then(own)]);
  for (const [index, server] of (await Promise.all([1, 2, 3].map(startServer))).entries()) {
    const proxy = own(await TcpProxy.start(server.port));
    const url = `ws://127.0.0.1:${proxy.port}/socket`;
    const pair = [
      new RollcallRecordingClient(`own${index}`, url),
      new PhoenixRecordingClient(`stock${index}`, url),
    ];
    sites.push({ server, proxy, clients: pair });
    clients.push(...pair);
  }
  // All clients then start at the same place in the log.
  await eventually(() => clients.every(({ resets, live }) => resets > 0 && live !== undefined));
}

async function tearDown(): Promise<void> {
  for (const client of clients.splice(0)) client[Symbol.dispose]();
  sites.length = 0;
  await Promise.all(resources.splice(0).map((resource) => resource[Symbol.asyncDispose]()));
}

async function reportOf({ proxy }: Site): Promise<ServerReport | undefined> {
  const response = await fetch(`http://127.0.0.1:${proxy.port}/`, { headers: { connection: "close" } });
  return response.ok ? ((await response.json()) as ServerReport) : undefined;
}

async function siteThat(owns: "ownsHistory" | "ownsLedger"): Promise<Site> {
  let found: Site | undefined;
  await eventually(async () => {
    const reports = await Promise.all(sites.map(reportOf));
    found = sites[reports.findIndex((report) => report?.[owns] === true)];
    return found !== undefined;
  });
  return found ?? expect.unreachable();
}

const succeeded = (requests: readonly Request[]) => requests.filter(({ outcome }) => outcome === "ok");

/** Resolves when each of these clients has succeeded with a new push and a new call. */
async function progress(of: readonly RecordingClient[] = clients): Promise<void> {
  const lists = of.flatMap(({ says, calls }) => [says, calls]).map((list) => ({ list, start: list.length }));
  const waiting = () => lists.filter(({ list, start }) => succeeded(list.slice(start)).length === 0);
  await eventually(() => waiting().length === 0, {
    what: () => JSON.stringify(waiting().map(({ list }) => list.slice(-2))),
  });
}

/**
 * Stops a server under load, and returns its site, whose clients move to another server. The server is chosen at the
 * last moment, because objects move.
 */
async function end(choose: () => Promise<Site>, signal: "SIGKILL" | "SIGTERM"): Promise<Site> {
  return underLoad(async () => {
    const site = await choose();
    const other = sites.find((each) => each !== site) ?? expect.unreachable();
    const { process } = site.server;
    site.proxy.redirect(other.server.port);
    // Wait for a new call, so that the signal is likely to find it in flight.
    const sent = site.clients[0]?.calls.length;
    await eventually(() => site.clients[0]?.calls.length !== sent);
    process.signal(signal);
    expect(await process.ended(), process.output).toBe(signal === "SIGKILL" ? signal : 0);
    return site;
  });
}

/** Moves the site's clients to a new server, which has no copy of the log yet. The next test checks the result. */
async function replace(site: Site): Promise<void> {
  site.server = await startServer();
  site.proxy.redirect(site.server.port);
  site.proxy.cut();
  site.proxy.heal();
}

/** Resolves when all clients have the same messages and the saved ledger. Requests with an unknown outcome may still arrive. */
async function converged(): Promise<{ lines: readonly string[]; entries: readonly string[] }> {
  const [site = expect.unreachable()] = sites;
  let entries: readonly string[] | undefined;
  const lastLines = () => new Set(clients.map(({ lines }) => lines.at(-1)));
  const acknowledged = clients.flatMap(({ says }) => succeeded(says).slice(-1)).map(({ text }) => `${text}b`);
  await eventually(
    async () => {
      entries = (await reportOf(site))?.entries;
      return (
        entries !== undefined &&
        clients.every(({ live }) => live?.length === entries?.length) &&
        lastLines().size === 1 &&
        acknowledged.every((line) => clients.some(({ lines }) => lines.includes(line)))
      );
    },
    { what: () => JSON.stringify(clients.map(({ lines, live }) => [lines.at(-1), live?.length])) },
  );
  return { lines: [...(clients[0]?.lines ?? [])], entries: entries ?? [] };
}

/** Successful requests took effect in order, the others only if their outcome is unknown, and none twice. */
function expectEffects(
  effects: readonly string[],
  requests: readonly Request[],
  parts: readonly string[],
): void {
  const effectsOf = (some: readonly Request[]) =>
    some.flatMap(({ text }) => parts.map((part) => text + part));
  const certain = new Set(effectsOf(succeeded(requests)));
  const impossible = new Set(
    effectsOf(requests.filter(({ outcome }) => !["ok", "unknown"].includes(outcome))),
  );
  expect(effects.filter((effect) => certain.has(effect))).toEqual([...certain]);
  expect(effects.filter((effect) => impossible.has(effect))).toEqual([]);
  expect(new Set(effects).size).toBe(effects.length);
}

/** Runs a fault while all clients push and call, then checks everything since the servers were set up. */
async function underLoad<T>(fault: () => Promise<T>): Promise<T> {
  const stopping = new AbortController();
  const working = Promise.all(clients.map((client) => client.work(stopping.signal)));
  let result: T;
  try {
    await progress();
    result = await fault();
    await progress();
  } finally {
    stopping.abort();
    await working;
  }
  await expectInvariants();
  await expectLobbyWorks();
  return result;
}

async function expectInvariants(): Promise<void> {
  const { lines, entries } = await converged();
  for (const client of clients) {
    const { name, calls, says, values } = client;
    expect(client.resets, `${name}: only the first join resets`).toBe(1);
    expect(client.lines, `${name}: one log`).toEqual(lines);
    expectEffects(lines, says, ["a", "b"]);
    expect(client.live, `${name}: the saved ledger`).toEqual(entries);
    expectEffects(entries, calls, [""]);
    const unsaved = values.filter((value) => value.some((entry, index) => entry !== entries[index]));
    expect(unsaved, `${name}: values that were never saved`).toEqual([]);
    const misplaced = succeeded(calls).filter(({ text, index }) => entries[Number(index)] !== text);
    expect(misplaced, `${name}: wrong results`).toEqual([]);
    const early = succeeded(calls).filter(({ text, shown }) => shown?.includes(text) === false);
    expect(early, `${name}: calls that resolved before the value had them`).toEqual([]);
    // A stock client does not compare versions, so a new server may briefly show it an older value.
    if (client instanceof PhoenixRecordingClient) continue;
    const lengths = values.map(({ length }) => length);
    expect(lengths, `${name}: never backwards`).toEqual(lengths.toSorted((a, b) => a - b));
  }
}

/**
 * Each client sees all of them present once, and then gets a new broadcast of each, once. A server has its clients join again a
 * moment after a gap. Only such a client may miss a broadcast, and the check then applies to its new join.
 */
async function expectLobbyWorks(): Promise<void> {
  const members = clients.filter((client) => client instanceof PhoenixRecordingClient);
  const everybody = Object.fromEntries(members.map(({ name }) => [name, [undefined]]));
  await eventually(
    () =>
      members.every(({ isInLobby, presences }) => isInLobby && isDeepStrictEqual(presences.shown, everybody)),
    {
      what: () => JSON.stringify(members.map(({ presences }) => presences.shown)),
    },
  );
  shoutRounds += 1;
  const lines = members.map(({ name }) => `${name}:${shoutRounds}`);
  const rejoins = members.map(({ lobbyRejoins }) => lobbyRejoins);
  const hasAll = ({ shouts }: PhoenixRecordingClient) => lines.every((line) => shouts.includes(line));
  await Promise.all(members.map((member, index) => member.shout(lines[index] ?? "")));
  await eventually(() =>
    members.every((member, index) => hasAll(member) || member.lobbyRejoins !== rejoins[index]),
  );
  if (!members.every(hasAll)) await expectLobbyWorks();
  for (const { shouts } of members) expect(new Set(shouts).size).toBe(shouts.length);
}

describe.each(ROUTINGS)("with routing %s", (each) => {
  beforeAll(() => {
    routing = each;
    return setUp();
  });
  afterAll(tearDown);
  /** Starting servers is slow, so the routings share the faults. With `MARATHON`, each gets all of them. */
  const testWith = (only: Routing) => (each === only || repeated(1) > 1 ? test : () => {});

  testWith("table")("channel clients catch up on messages after being offline", () =>
    underLoad(async () => {
      const [{ proxy, clients: offline } = expect.unreachable()] = sites;
      proxy.cut();
      await eventually(() => offline.every(({ live }) => live === undefined));
      await progress(clients.filter((client) => !offline.includes(client)));
      proxy.heal();
    }),
  );

  testWith("table")("channel clients survive SIGKILL of their server", async () => {
    const choose = async (): Promise<Site> => {
      const [owner, ledgerOwner] = [await siteThat("ownsHistory"), await siteThat("ownsLedger")];
      // The live object's owner is preferred. If it also owns the history, it is the next test's victim.
      return [ledgerOwner, ...sites].find((each) => each !== owner) ?? expect.unreachable();
    };
    await replace(await end(choose, "SIGKILL"));
  });

  testWith("bus")("channel clients survive SIGKILL of the node that owns the message history", async () => {
    await replace(await end(() => siteThat("ownsHistory"), "SIGKILL"));
  });

  testWith("table")("channel clients survive a drain of the node that owns the message history", async () => {
    await end(() => siteThat("ownsHistory"), "SIGTERM");
  });

  test("channel clients survive a restart of NATS", () =>
    underLoad(async () => {
      await nats.kill();
      await nats.run();
    }));
});
