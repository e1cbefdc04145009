import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";
import { defineObject, fileObjects, memoryObjects } from "../../src/index.ts";
import { postgresObjects } from "../../src/postgres.ts";
import { rollcallHere } from "../support/cli/in-process.ts";
import { PostgresServer } from "../support/postgres-server.ts";
import { type Served, ServiceStage } from "../support/service-stage.ts";

const TOKENS = (["read", "write", "admin"] as const).map((scope) => ({
  scope,
  token: `${scope}-0123456789abcdef`,
}));

const typeNamed = (name: string) =>
  defineObject(name, {
    state: (): unknown => null,
    onAlarm: () => undefined,
    calls: {
      set(self, state: unknown, alarmMs?: number) {
        self.state = state;
        self.alarm(alarmMs);
      },
    },
  });

let stage: ServiceStage;
let host: Served;
let front: Served;
let folder: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "rollcall-states-"));
  stage = await ServiceStage.start();
  host = await stage.serve();
  front = await stage.serve({ tokens: TOKENS });
});

afterAll(async () => {
  await stage[Symbol.asyncDispose]();
  await rm(folder, { recursive: true });
});

const states = (words: string, input?: string | Buffer) =>
  rollcallHere(
    ["states", ...words.split(" ")],
    { NATS_URL: stage.nats.url, ROLLCALL_CLUSTER: "stage" },
    input,
  );

const request = (method: string, path: string, body: string | null = null, scope = "admin") =>
  fetch(`${front.service.url}/v1/${path}`, {
    method,
    body,
    headers: { authorization: `Bearer ${scope}-0123456789abcdef` },
  });

const sortedLines = (text: string): string[] => text.trim().split("\n").sort();

test("states and alarms move from files to PostgreSQL", async () => {
  await using server = await PostgresServer.start();
  const pool = new pg.Pool({ connectionString: server.url });
  const Cart = typeNamed("cart");
  const inFiles = host.node.host(Cart, { store: fileObjects(folder) });
  const keys = Array.from({ length: 40 }, (_, index) =>
    index % 2 === 0 ? `é${index}` : ["shop", `${index}`],
  );
  const stateOf = (index: number) => ({ items: new Map([[index, 2n ** 70n]]), at: new Date(index) });
  await Promise.all(
    keys.map((key, index) =>
      host.node.object(Cart, key, { timeoutMs: 60_000 }).set(stateOf(index), 1e9 + index),
    ),
  );
  const before = await host.node.states(Cart).get(["shop", "7"]);
  const first = await states("export cart");
  expect(first).toMatchObject({ code: 0, stderr: expect.stringContaining("Exported 40 states.") });
  await inFiles.close();
  const inPostgres = host.node.host(Cart, { store: postgresObjects(pool) });
  const fromPowerShell = Buffer.from(`\ufeff${first.stdout.replaceAll("\n", "\r\n")}`, "utf16le");
  expect(await states("import cart", fromPowerShell)).toMatchObject({ code: 0, stdout: "" });
  expect(host.node.stats().objects.active).toBe(0);
  expect(sortedLines((await states("export cart")).stdout)).toStrictEqual(sortedLines(first.stdout));
  expect(await host.node.states(Cart).get(["shop", "7"])).toStrictEqual({ ...before, state: stateOf(7) });
  await inPostgres.close();
  await pool.end();
});

test("the command lists, shows, deletes and guards states", async () => {
  host.node.host(typeNamed("note"), { store: memoryObjects() });
  await host.node.states("note").import('{"key":["a","b"],"state":1}\n{"key":"x\\ny","state":2}');
  expect((await states("list note")).stdout).toBe('["a","b"]\n"x\\ny"\n');
  expect(JSON.parse((await states('show note "x\\ny"')).stdout)).toStrictEqual({
    key: "x\ny",
    version: 1,
    state: 2,
  });
  const other = '{"key":["a","b"],"state":3}';
  expect(await states("import note", other)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("--overwrite"),
  });
  expect(await states("import note", `${other}\n{`)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("Line 2"),
  });
  expect(await states("import note --overwrite", other)).toMatchObject({ code: 0 });
  expect(await states('delete note ["a","b"]')).toMatchObject({ code: 0 });
  expect(await states('show note ["a","b"]')).toMatchObject({ code: 3 });
  expect(await states("list nothing")).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("No node hosts"),
  });
});

test("only an admin reaches states over HTTP, also the largest", async () => {
  host.node.host(typeNamed("page"), { store: memoryObjects() });
  await host.node.settled();
  const lines = `${JSON.stringify({ key: "a/%41", version: 1, state: "x".repeat(16 * 2 ** 20 - 5) })}\n{"key":["b"],"version":1,"state":{"$bigint":"1"}}\n`;
  const routes = [
    "GET states/page",
    "GET states/page/k",
    "DELETE states/page/k",
    "GET states-export/page",
    "POST states-import/page",
  ];
  for (const [method = "", path = ""] of routes.map((route) => route.split(" "))) {
    for (const scope of ["read", "write"])
      expect((await request(method, path, null, scope)).status).toBe(403);
    expect((await host.client.ask(method, `/v1/${path}`)).status).toBe(401);
  }
  const json = async (method: string, path: string, body?: string) =>
    (await request(method, path, body)).json();
  expect(await json("POST", "states-import/page", lines)).toStrictEqual({
    imported: 2,
    unchanged: 0,
    skipped: 0,
  });
  expect((await (await request("GET", "states-export/page")).text()) === lines).toBe(true);
  expect(await json("GET", "states/page?limit=1")).toStrictEqual({
    keys: ["a/%41"],
    next: expect.any(String),
  });
  expect(await json("GET", 'states/page/["b"]')).toStrictEqual({
    key: ["b"],
    version: 1,
    state: { $bigint: "1" },
  });
  expect(await json("DELETE", `states/page/${encodeURIComponent("a/%41")}`)).toStrictEqual({ deleted: true });
  expect(await json("GET", "states/page/k")).toMatchObject({ status: 404, code: "NOT_FOUND" });
  expect(await json("GET", "states-export/nothing")).toMatchObject({ status: 404, code: "NOT_HOSTED" });
  expect(await json("POST", "states-import/page", "{")).toMatchObject({ status: 400 });
});

test("a damaged object is named, and the others are exported", async () => {
  host.node.host(typeNamed("torn"), { store: fileObjects(folder) });
  await host.node.states("torn").import('{"key":"a","state":1}\n{"key":"b","state":2}');
  const damaged = join(
    folder,
    ...["torn", '"a"'].map((text) => createHash("sha256").update(text).digest("hex")),
  );
  for (const name of await readdir(damaged)) await writeFile(join(damaged, name), "");
  await host.node.settled();
  await expect(request("GET", "states-export/torn").then((response) => response.text())).rejects.toThrow();
  expect(await states("export torn")).toStrictEqual({
    code: 1,
    stdout: '{"key":"b","version":1,"state":2}\n',
    stderr: expect.stringContaining(
      `1 state could not be read. The key of an object is unknown. The folder ${damaged}`,
    ),
  });
});

test("an export fails if its reader is gone", async () => {
  host.node.host(typeNamed("cut"));
  await host.node.states("cut").import('{"key":"a","state":1}\n{"key":"b","state":2}');
  const words = ["states", "export", "cut", "--nats", stage.nats.url, "--cluster", "stage"];
  const child = spawn(process.execPath, ["dist/cli/main.js", ...words], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  child.stdout.destroy();
  expect(await once(child, "exit")).toStrictEqual([1, null]);
});
