import { readFileSync } from "node:fs";
import { afterAll, expect, test } from "vitest";
import { Programs } from "../../support/docs/sample-runner.ts";
import { freePort } from "../../support/network/free-port.ts";
import { OsProcess } from "../../support/processes/os-process.ts";
import { NatsServer, startNatsCluster } from "../../support/servers/nats-server.ts";
import { PostgresServer } from "../../support/servers/postgres-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";

const PAGE = readFileSync("docs/locks.md", "utf8");
/** What a loaded machine may add to a documented time. Simulations check the bound itself. */
const SLACK_MS = 5_000;

const programs = new Programs("locks-in-production");
afterAll(() => programs.end());

/** Prints "up", and takes the lock when it reads a line. */
const PROGRAM = programs.write(
  "holder.mjs",
  `import { once } from "node:events";
import { optionsFromEnvironment, startNode } from "rollcall";

const node = await startNode(optionsFromEnvironment());
console.log("up");
await once(process.stdin, "data");
const hold = ({ signal }) => (console.log("holds"), once(signal, "abort"));
await node.strictNames.withLock("invoice", hold).catch((error) => console.log(error.name, error.timeoutMs));`,
);

/** The servers and nodes of one row of the table. */
class Row implements AsyncDisposable {
  readonly redis: RedisServer[] = [];
  readonly freeWithinMs: number;
  readonly #variables: string;
  readonly #env: Record<string, string> = {};
  readonly #owned: AsyncDisposable[] = [];

  constructor(start: string) {
    const line = PAGE.split("\n").find((each) => each.startsWith(`| ${start}`)) ?? expect.unreachable(start);
    const [, , variables = "", time = ""] = line.split("|");
    this.#variables = variables;
    this.freeWithinMs = Number.parseInt(time, 10) * 1_000;
  }

  /** Starts the servers that the row's variables name, and sets only those variables and a free port. */
  async startServers(): Promise<void> {
    this.#env["ROLLCALL_BUS_PORT"] = `${await freePort()}`;
    for (const [, name = "", value] of this.#variables.matchAll(/`(\w+)(?:=([^`]+))?`/g)) {
      if (name === "NATS_URL") this.#env[name] = await this.#startNats();
      else if (name === "REDIS_URLS") this.#env[name] = await this.#startRedis(value ?? "");
      else if (name === "DATABASE_URL") this.#env[name] = this.#own(await PostgresServer.start()).url;
      else this.#env[name] = value ?? "";
    }
  }

  async startNode(): Promise<OsProcess> {
    const program = this.#own(new OsProcess([PROGRAM], { env: this.#env }));
    await program.says("up");
    return program;
  }

  async startHolder(): Promise<OsProcess> {
    const holder = await this.startNode();
    holder.type("lock");
    await holder.says("holds");
    return holder;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#owned.map((each) => each[Symbol.asyncDispose]()));
  }

  async #startNats(): Promise<string> {
    if (!this.#variables.includes("jetstream")) return this.#own(await NatsServer.start()).url;
    const { servers } = this.#own(await startNatsCluster({ size: 3, jetstream: true }));
    return servers.map(({ url }) => url).join(",");
  }

  async #startRedis(urls: string): Promise<string> {
    for (const _ of urls.split(",")) this.redis.push(this.#own(await RedisServer.start()));
    return this.redis.map(({ url }) => url).join(",");
  }

  #own<T extends AsyncDisposable>(resource: T): T {
    this.#owned.push(resource);
    return resource;
  }
}

test.concurrent.for([
  { start: "[built-in]", isFirstNode: true },
  { start: "[built-in]", isFirstNode: false },
  { start: "one [Redis]", isFirstNode: true },
  { start: "three [Redis]", isFirstNode: true },
  { start: "[JetStream]", isFirstNode: true },
  { start: "[PostgreSQL]", isFirstNode: true },
])(
  "a killed holder's lock is free in the documented time: %o",
  async ({ start, isFirstNode }, { expect }) => {
    await using row = new Row(start);
    await row.startServers();
    // The first node runs the built-in server.
    if (!isFirstNode) await row.startNode();
    const holder = await row.startHolder();
    const waiter = await row.startNode();
    waiter.type("lock");
    await holder.kill();
    const killedAtMs = performance.now();
    await waiter.says(/holds|Error/);
    const tookMs = performance.now() - killedAtMs;
    expect(waiter.lines).toEqual(["up", "holds"]);
    expect(tookMs).toBeLessThan(row.freeWithinMs + SLACK_MS);
  },
);

// The wait on JetStream is three times `ttlMs`, as on Redis, and too long to sit out.
test.concurrent.for([
  { start: "[built-in]", wait: /(\d+) s on the built-in server/ },
  { start: "three [Redis]", wait: /(\d+) s on Redis/ },
])("withLock waits for the documented time: $start", async ({ start, wait }, { expect }) => {
  await using row = new Row(start);
  await row.startServers();
  await row.startHolder();
  const waiter = await row.startNode();
  waiter.type("lock");
  await waiter.says(/holds|Error/);
  expect(waiter.lines).toEqual(["up", `TimeoutError ${wait.exec(PAGE)?.[1]}000`]);
});

test.concurrent.for([
  { fault: "restarts", cause: (server: RedisServer) => server.kill().then(() => server.run()) },
  { fault: "loses its data", cause: (server: RedisServer) => server.ask("FLUSHALL") },
  { fault: "does not answer", cause: (server: RedisServer) => server.signal("SIGSTOP") },
])("a lock is lost if the only Redis server $fault", async ({ cause }) => {
  await using row = new Row("one [Redis]");
  await row.startServers();
  const holder = await row.startHolder();
  for (const server of row.redis) await cause(server);
  await holder.says("LeaseLostError");
});
