import { afterAll, beforeAll, expect, test } from "vitest";
import { objectTypesOf } from "../../../src/api/overview.ts";
import { defineObject, embeddedBus, type Key, startNode } from "../../../src/index.ts";
import { SingleNodeCluster } from "../../support/cli/cluster.ts";
import { rollcall } from "../../support/cli/command.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";

const List = defineObject("list", {
  state: (key: Key) => {
    if (key === "broken") throw new Error("no\nlist");
    return { todos: [] as string[] };
  },
  calls: {
    add(self, title: string) {
      self.state.todos.push(title);
      return self.state.todos.length;
    },
  },
  reads: { todos: (state) => state.todos },
});

let shop: SingleNodeCluster;

beforeAll(async () => {
  shop = await SingleNodeCluster.open();
  shop.node.host(List, { deployment: 7 });
});

afterAll(async () => {
  await shop[Symbol.asyncDispose]();
});

const run = (...words: readonly string[]) => rollcall(words, shop.variables);
const here = (...words: readonly string[]) => rollcallInProcess(words, shop.variables);

test("the CLI's `call` and `send` commands reach durable objects by type and key", async () => {
  expect(await run("call", "home", '{"call":"add","args":["milk"]}', "--object", "list")).toMatchObject({
    code: 0,
    stdout: "1\n",
  });
  const sent = await run("send", "home", '{"call":"add","args":["bread"]}', "--object", "list");
  expect(sent).toStrictEqual({ code: 0, stdout: "", stderr: "" });
  expect((await here("call", "home", "todos", "--object", "list")).stdout).toBe('["milk","bread"]\n');
  expect((await here("call", '["home"]', "todos", "--object", "list")).stdout).toBe("[]\n");
  const failed = await here("call", "broken", "todos", "--object", "list");
  expect(failed.code).toBe(1);
  expect(failed.stderr).toContain("no\\u000alist");
  const unknown = await here("send", "home", "remove", "--object", "list");
  expect(unknown).toMatchObject({ code: 2, stderr: expect.stringContaining("Known: add, todos") });
  expect(await here("call", "home", "todos", "--object", "lost")).toMatchObject({
    code: 3,
    stderr: 'rollcall: No node hosts objects of type "lost".\n',
  });
});

test("the command line accepts 512-byte object keys, and treats a malformed array key as text", async () => {
  const read = (key: string) => here("call", key, "todos", "--object", "list");
  const longest = "é".repeat(256);
  for (const key of [longest, JSON.stringify([longest, ""])])
    expect(await read(key)).toStrictEqual({ code: 0, stdout: "[]\n", stderr: "" });
  expect(await read(`${longest}x`)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("at most 512 bytes"),
  });
  expect(await read('["a","b",]')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("not a JSON array"),
  });
});

test("the CLI's `send` command delivers a message to the process registered under a name", async () => {
  const heard: unknown[] = [];
  const printer = shop.node.spawn((message) => void heard.push(message));
  await shop.node.names.register("printer", printer);
  expect((await run("send", "printer", '{"print":1}')).code).toBe(0);
  await eventually(() => heard.length === 1);
  expect(heard).toEqual([{ print: 1 }]);
  expect(await here("send", "nobody", "x")).toMatchObject({
    code: 3,
    stderr: 'No process holds the name "nobody".\n',
  });
  printer.exit();
});

test("the `doctor` diagnostic command reports a durable object that repeatedly fails to start", async () => {
  const failing = async () => {
    await shop.node
      .object(List, "broken")
      .todos()
      .catch(() => undefined);
    const [type] = await objectTypesOf(shop.node);
    return type?.hosts[0]?.failing[0]?.times ?? 0;
  };
  await eventually(async () => (await failing()) >= 3);
  const { code, stdout } = await here("doctor");
  expect(code).toBe(1);
  expect(stdout).toMatch(/The object "broken" of type "list" could not start \d times in a row/);
});

test("the CLI's `send --strict` delivers a message to the process that holds the named lease", async () => {
  const port = await freePort();
  await using node = await startNode({ cluster: "strict", bus: embeddedBus({ port }) });
  const variables = { ROLLCALL_BUS_PORT: String(port), ROLLCALL_CLUSTER: "strict" };
  const heard: unknown[] = [];
  await node.strictNames.register(
    "billing",
    node.spawn((message) => void heard.push(message)),
  );
  expect((await rollcallInProcess(["send", "billing", "go", "--strict"], variables)).code).toBe(0);
  await eventually(() => heard.length === 1);
  expect((await rollcallInProcess(["send", "nobody", "go", "--strict"], variables)).code).toBe(3);
});

test("the CLI lists durable object types with their nodes, and objects that fail to start", async () => {
  await shop.node.object(List, "home").add("eggs");
  const { shards } = shop.node.stats().objects;
  const { code, stderr, stdout } = await run("objects");
  expect(code).toBe(0);
  expect(stdout).toMatch(/^TYPE +NODE +OBJECTS +SHARDS +DEPLOYMENT +OWNERS +STATES\nlist +web-1 +\d+ /);
  expect(stdout).toMatch(new RegExp(` ${shards} +7 +available +memory\n$`));
  expect(stderr).toMatch(/^list broken could not start \(\d in a row\): no\\u000alist$/m);
  const listed = JSON.parse((await here("objects", "list", "--json")).stdout);
  expect(listed).toMatchObject([
    { type: "list", strict: false, stored: false, hosts: [{ shards, deployment: 7 }] },
  ]);
  expect(await here("objects", "lost")).toMatchObject({
    code: 3,
    stderr: 'No node hosts objects of type "lost".\n',
  });
  const groups = await here("groups", "objects:list");
  expect(groups.stdout).toContain(`{"shards":${shards},"deployment":7,`);
});
