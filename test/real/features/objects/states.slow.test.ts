// Needs: curl, jq

import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { text } from "node:stream/consumers";
import pg from "pg";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { defineObject, fileObjects, memoryObjects, type ObjectStore } from "../../../../src/index.ts";
import { postgresObjects } from "../../../../src/postgres.ts";
import { rollcallInProcess } from "../../../support/cli/in-process.ts";
import { type Served, ServiceFixture } from "../../../support/http/service-fixture.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";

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

let fixture: ServiceFixture;
let host: Served;
let front: Served;
let folder: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "rollcall-states-"));
  fixture = await ServiceFixture.start();
  host = await fixture.serve();
  front = await fixture.serve({ tokens: TOKENS });
});

afterAll(async () => {
  await fixture[Symbol.asyncDispose]();
  await rm(folder, { recursive: true });
});

const states = (words: string, input?: string | Buffer) =>
  rollcallInProcess(
    ["states", ...words.split(" ")],
    { NATS_URL: fixture.nats.url, ROLLCALL_CLUSTER: "stage" },
    input,
  );

const request = (method: string, path: string, body: string | null = null, scope = "admin") =>
  fetch(`${front.service.url}/v1/${path}`, {
    method,
    body,
    headers: { authorization: `Bearer ${scope}-0123456789abcdef` },
  });

/** Removes the whitespace that marks the first and last line of an export. */
const withoutMarks = (text: string): string => text.replaceAll(/\t[\t ]+}$/gm, "}");
const sortedLines = (text: string): string[] => withoutMarks(text).trim().split("\n").sort();

test("durable objects' states and alarms can be migrated from files to PostgreSQL", async () => {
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

test("an import refuses the output of a failed export command, and changes nothing", async () => {
  const inner = memoryObjects();
  const store: ObjectStore = {
    claim: (...args) => inner.claim(...args),
    save: (...args) => inner.save(...args),
    due: (...args) => inner.due(...args),
    list: async () => ({ keys: ["a", "b"], unreadable: ["One is damaged."] }),
    read: async (id) => inner.read?.(id),
  };
  host.node.host(typeNamed("damaged"), { store });
  host.node.host(typeNamed("restored"), { store: memoryObjects() });
  await host.node.states("damaged").import('{"key":"a","state":1}\n{"key":"b","state":2}');
  for (const type of ["damaged", "unhosted"]) {
    const failed = await states(`export ${type}`);
    const refused = await states("import restored --any-type", failed.stdout);
    expect([failed.code, refused.code]).not.toContain(0);
    expect(refused.stderr).toContain("an export that did not finish");
  }
  expect((await host.node.states("restored").list()).keys).toEqual([]);
});

test("the command line lists, shows and deletes saved object states", async () => {
  host.node.host(typeNamed("note"), { store: memoryObjects() });
  await host.node.states("note").import('{"key":["a","b"],"state":1}\n{"key":"x\\ny","state":2}');
  expect((await states("list note")).stdout).toBe('["a","b"]\n"x\\ny"\n');
  expect(JSON.parse((await states('show note "x\\ny"')).stdout)).toStrictEqual({
    key: "x\ny",
    version: 1,
    state: 2,
    type: "note",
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
  const cart = '{"key":"c","state":1,"type":"cart"}';
  expect(await states("import note", cart)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("--any-type"),
  });
  expect(await states("import note --any-type", cart)).toMatchObject({ code: 0 });
  expect(await states("import note", "\n")).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("input is empty"),
  });
  expect(await states('delete note ["a","b"]')).toMatchObject({ code: 0 });
  expect(await states('show note ["a","b"]')).toMatchObject({ code: 3 });
  expect(await states("list nothing")).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("No node hosts"),
  });
});

test("only an admin can access saved object states over HTTP", async () => {
  host.node.host(typeNamed("page"), { store: memoryObjects() });
  await host.node.settled();
  const lines = `${JSON.stringify({ key: "a/%41", version: 1, state: "x".repeat(16 * 2 ** 20 - 5), type: "page" })}\n{"key":["b"],"version":1,"state":{"$bigint":"1"},"type":"page"}\n`;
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
  expect(withoutMarks(await (await request("GET", "states-export/page")).text()) === lines).toBe(true);
  expect(await json("GET", "states/page?limit=1")).toStrictEqual({
    keys: ["a/%41"],
    next: expect.any(String),
  });
  expect(await json("GET", 'states/page/["b"]')).toStrictEqual({
    key: ["b"],
    version: 1,
    state: { $bigint: "1" },
    type: "page",
  });
  expect(await json("DELETE", `states/page/${encodeURIComponent("a/%41")}`)).toStrictEqual({ deleted: true });
  expect(await json("GET", "states/page/k")).toMatchObject({ status: 404, code: "NOT_FOUND" });
  expect(await json("GET", "states-export/nothing")).toMatchObject({ status: 404, code: "NOT_HOSTED" });
  expect(await json("POST", "states-import/page", "{")).toMatchObject({ status: 400 });
  const cart = '{"key":"c","state":1,"type":"cart"}';
  expect(await json("POST", "states-import/page", cart)).toMatchObject({ status: 400 });
  expect(await json("POST", "states-import/page?anyType=true", cart)).toMatchObject({ imported: 1 });
  expect(await json("POST", "states-import/page?inputBytes=9", cart)).toMatchObject({
    status: 413,
    limit: "inputBytes",
  });
  expect(await json("POST", "states-import/page", "")).toMatchObject({
    imported: 0,
    warning: expect.stringContaining("empty"),
  });
});

test("exporting object states reports a corrupt object, and still exports the others", async () => {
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
    stdout: expect.stringMatching(/^{"key":"b","version":1,"state":2,"type":"torn"\s+}\n{"unfinished":.*\n$/),
    stderr: expect.stringContaining(
      `1 state could not be read. The key of an object is unknown. The folder ${damaged}`,
    ),
  });
});

/** Runs a bash command line in which `npx rollcall` is the built command, with a small heap. */
function shell(line: string) {
  const command = `npx() { shift; "${process.execPath}" --max-old-space-size=256 "${resolve("dist/cli/main.js")}" "$@"; }`;
  const env = { PATH: process.env["PATH"], NATS_URL: fixture.nats.url, ROLLCALL_CLUSTER: "stage" };
  return spawn("bash", ["-c", `set -o pipefail; ${command}; ${line}`], {
    cwd: folder,
    env,
    stdio: ["ignore", "pipe", "pipe"],
  });
}

async function run(line: string) {
  const child = shell(line);
  const [stdout, stderr, [code]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, "exit"),
  ]);
  return { code, stdout, stderr };
}

test("a CLI command that prints object states fails if its output cannot be written", async () => {
  host.node.host(typeNamed("cut"));
  await host.node.states("cut").import(`{"key":"a","state":"${"x".repeat(2_000)}"}`);
  const [closed, listed, short, full] = await Promise.all([
    run("exec > >(:); wait $!; npx rollcall states export cut"),
    run("exec > >(:); wait $!; npx rollcall states list cut"),
    run("ulimit -f 1; npx rollcall states export cut > short.jsonl"),
    run("ulimit -f 0; npx rollcall --help > help.txt"),
  ]);
  expect(listed).toStrictEqual({ code: 0, stdout: "", stderr: "" });
  expect(closed).toMatchObject({ code: 1, stderr: expect.stringContaining("incomplete") });
  for (const failed of [short, full])
    expect(failed).toMatchObject({ code: 1, stderr: expect.stringContaining("EFBIG") });
  expect(closed.stderr + short.stderr).not.toContain("Exported");
});

test("the command line waits for a slow reader of its output, until a signal interrupts it", async () => {
  await host.node.names.register(
    "long",
    host.node.spawn(() => "x".repeat(500_000)),
  );
  const start = async () => {
    const child = spawn(process.execPath, [
      "dist/cli/main.js",
      "call",
      "long",
      "1",
      "--nats",
      fixture.nats.url,
      "--cluster",
      "stage",
    ]);
    const exited = once(child, "exit");
    await once(child.stdout, "readable");
    return { child, exited };
  };
  const slow = await start();
  // The two-second grace period of this command also serves as the slow reader's delay. It is longer than a finished
  // command keeps its connections open.
  const interrupted = await start();
  interrupted.child.kill("SIGTERM");
  expect(await interrupted.exited).toStrictEqual([143, null]);
  expect(await text(slow.child.stdout)).toHaveLength(500_001);
  expect(await slow.exited).toStrictEqual([0, null]);
});

test("a durable object still deduplicates retried calls after its saved state is edited manually", async () => {
  const List = defineObject("list", {
    state: () => ({ todos: [] as string[] }),
    calls: { add: (self, todo: string) => self.state.todos.push(todo) },
  });
  host.node.host(List, { store: memoryObjects() });
  const add = () => host.node.object(List, "home", { id: "once" }).add("milk");
  await add();
  const guide = await readFile("docs/object-stores.md", "utf8");
  const [, recipe = ""] = /## Edit one object.*?```sh\n(.*?)```/s.exec(guide) ?? [];
  expect(await run(recipe)).toMatchObject({ code: 0 });
  await add();
  expect((await host.node.states(List).get("home"))?.state).toStrictEqual({ todos: [] });
});

test("an object state with millions of values can be exported and imported with a small heap", async () => {
  host.node.host(typeNamed("many"), { store: memoryObjects() });
  const line = `{"key":"a","version":1,"state":[${"{},".repeat(4_000_000)}{}],"type":"many"}\n`;
  await writeFile(join(folder, "many.jsonl"), line);
  const copy =
    "TMPDIR=missing npx rollcall states import many < many.jsonl && npx rollcall states export many | cmp - many.jsonl";
  expect(await run(copy)).toMatchObject({ code: 0 });
});

test("an import of object states is refused if both temporary disk and memory are insufficient", async () => {
  host.node.host(typeNamed("roomless"));
  vi.stubEnv("TMPDIR", join(folder, "missing"));
  onTestFinished(() => void vi.unstubAllEnvs());
  const input = ['{"key":"a","state":1}', ...Array<Buffer>(130).fill(Buffer.alloc(1_048_576, " "))];
  await expect(host.node.states("roomless").import(input)).rejects.toThrow(
    /Nothing was imported.*missing.*ENOENT.*TMPDIR/,
  );
});

test("an HTTP/1.0 client can detect that a shutdown truncated an export of object states", async () => {
  const store = memoryObjects();
  const { promise: isWaiting, resolve: onWaiting } = deferred();
  const { promise: mayFail, resolve: fail } = deferred();
  const read = store.read?.bind(store) as NonNullable<ObjectStore["read"]>;
  let reads = 0;
  store.read = async (id, request) => {
    reads += 1;
    if (reads <= 3) return read(id, request);
    onWaiting();
    await mayFail;
    throw new Error("The store is down.");
  };
  const served = await fixture.serve({ tokens: TOKENS });
  served.node.host(typeNamed("stops"), { store });
  await served.node.states("stops").import([..."abcd"].map((key) => `{"key":"${key}","state":1}`));
  const socket = connect(served.service.port, "127.0.0.1");
  socket.write(
    `GET /v1/states-export/stops HTTP/1.0\r\nHost: 127.0.0.1\r\nAuthorization: Bearer admin-0123456789abcdef\r\n\r\n`,
  );
  const [[received]] = await Promise.all([once(socket, "data"), isWaiting]);
  // A killed service leaves the same truncated response.
  const [head, body = ""] = String(received).split("\r\n\r\n");
  expect(head).toContain("x-accel-buffering: no");
  expect(body).toContain('"state":');
  await expect(served.node.states("stops").import(body)).rejects.toThrow("incomplete");
  const ended = once(socket, "close");
  void served.service.close({ deadlineMs: 1 });
  await expect(ended).rejects.toMatchObject({ code: "ECONNRESET" });
  fail();
});

test("a failed HTTP export of object states is recognizable as incomplete, even behind a proxy", async () => {
  const store = memoryObjects();
  const read = store.read?.bind(store) as NonNullable<ObjectStore["read"]>;
  store.read = (id, request) => (id.key === "good" ? read(id, request) : Promise.reject(new Error("Down.")));
  host.node.host(typeNamed("fails"), { store });
  await host.node.states("fails").import('{"key":"good","state":1}{"key":"bad","state":2}');
  await host.node.settled();
  expect((await request("GET", "states-export/fails?prefix=bad")).status).toBeGreaterThanOrEqual(500);
  const url = `${front.service.url}/v1/states-export/fails`;
  const { code, stdout } = await run(
    `curl -sf --http1.0 -H "Authorization: Bearer admin-0123456789abcdef" ${url}`,
  );
  // The exit code of curl for a reset.
  expect(code).toBe(56);
  const proxyBufferBytes = 65_536;
  await expect(host.node.states("fails").import(stdout.slice(0, -proxyBufferBytes))).rejects.toThrow(
    "incomplete",
  );
});

function deferred() {
  let settle = (): void => undefined;
  const promise = new Promise<void>((done) => {
    settle = done;
  });
  return { promise, resolve: settle };
}
