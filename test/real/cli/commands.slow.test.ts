import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { SingleNodeCluster } from "../../support/cli/cluster.ts";
import { Cli, environmentOf, rollcall } from "../../support/cli/command.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";

let shop: SingleNodeCluster;

beforeAll(async () => {
  shop = await SingleNodeCluster.open();
});

afterAll(async () => {
  await shop[Symbol.asyncDispose]();
});

/** Runs the command in its own process, as a user would. Each command is run this way at least once. */
const run = (...words: readonly string[]) => rollcall(words, shop.variables);
const here = (...words: readonly string[]) => rollcallInProcess(words, shop.variables);

test("the `nodes` command lists all nodes except its own, and leaves the cluster cleanly", async () => {
  const reasons: string[] = [];
  const watching = new AbortController();
  const watched = (async () => {
    for await (const event of shop.node.watchNodes({ signal: watching.signal }))
      if (event.kind === "down") reasons.push(JSON.stringify(event.reason));
  })();
  const { code, stderr, stdout } = await run("nodes", "--json", "--node", "visitor");
  expect([code, stderr]).toStrictEqual([0, ""]);
  expect(JSON.parse(stdout)).toMatchObject([{ name: "web-1", state: "up", id: shop.node.id }]);
  await eventually(() => reasons.length === 1);
  expect(reasons[0]).toContain('"cause":"left"');
  watching.abort();
  await watched;
});

test("the `names`, `groups` and `whereis` commands print registered names and group members", async () => {
  const { groups, names } = shop.node;
  const worker = shop.node.spawn();
  await names.register("orders/1", worker, { meta: { shard: 1 } });
  await names.register("orders/2\u001b[2J", worker);
  await names.register("users", worker);
  groups.join("workers", worker, { meta: "a" });
  const listed = await run("names", "orders/", "--json");
  expect(JSON.parse(listed.stdout)).toMatchObject([
    { name: "orders/1", pid: worker.pid, meta: { shard: 1 } },
    { name: "orders/2\u001b[2J" },
  ]);
  const table = await here("names", "orders/");
  expect(table.stdout).toContain("orders/2\\u001b[2J");
  expect(table.stdout).not.toContain("\u001b");
  // An empty result usually means that the user chose the wrong cluster.
  expect((await here("names", "nobody")).stderr).toMatch(/^Found no names in cluster "[^"]+"\.\n$/);
  expect(JSON.parse((await run("groups", "--json")).stdout)).toMatchObject([
    { group: "workers", members: [{ pid: worker.pid, meta: "a" }] },
  ]);
  expect((await here("groups", "nobody")).code).toBe(3);
  expect(await run("whereis", "users")).toMatchObject({ code: 0, stdout: `${worker.pid}\n` });
  expect(await here("whereis", "nobody", "--json")).toMatchObject({ code: 3, stdout: "null\n" });
  worker.exit();
});

test("`groups --json` prints the metadata of each member, also if many have the same", async () => {
  const meta = { text: "x".repeat(4_000) };
  const members = Array.from({ length: 300 }, () => shop.node.spawn());
  shop.node.groups.join("alike", members, { meta });
  const { stdout } = await here("groups", "alike", "--json");
  for (const member of members) member.exit();
  expect(stdout.split(meta.text).length - 1).toBe(members.length);
});

test("a CLI command sees only the names and groups of the namespace that it is given", async () => {
  const rooms = await shop.node.scope("rooms");
  const room = shop.node.spawn();
  await rooms.names.register("lobby", room);
  expect((await here("whereis", "lobby", "--scope", "rooms")).code).toBe(0);
  expect((await here("whereis", "lobby")).code).toBe(3);
  room.exit();
});

test("CLI flags may come before the command name", async () => {
  const other = await here("--cluster", "other", "nodes", "--json");
  expect(other).toMatchObject({ code: 0, stdout: "[]\n" });
  expect(other.stderr).toContain('Found no other node of cluster "other" on NATS');
  expect(other.stderr).toContain("ROLLCALL_CLUSTER or --cluster");
});
test("the `join` command prints the messages that the `publish` command sends to its group", async () => {
  await using member = new Cli(["join", "room", "--meta", '{"nick":"ann"}'], shop.variables);
  await using telling = new Cli(["join", "room", "--json"], shop.variables);
  await eventually(() => shop.node.groups.count("room") === 2);
  expect(shop.node.groups.members("room").map(({ meta }) => meta)).toContainEqual({ nick: "ann" });
  shop.node.groups.publish("room", "two\nlines");
  await eventually(() => member.lines.length === 1 && telling.lines.length === 1);
  const published = await run("publish", "room", '{"say":"hello"}', "--json");
  expect(JSON.parse(published.stdout)).toStrictEqual({ group: "room", members: 2 });
  await eventually(() => member.lines.length === 2 && telling.lines.length === 2);
  expect(member.lines).toStrictEqual(["two\\u000alines", '{"say":"hello"}']);
  expect(telling.lines.map((line) => JSON.parse(line).message)).toStrictEqual([
    "two\nlines",
    { say: "hello" },
  ]);
  member.signal("SIGINT");
  telling.signal("SIGTERM");
  expect([await member.ended(), await telling.ended()]).toStrictEqual([130, 143]);
  await eventually(() => shop.node.groups.count("room") === 0);
  expect((await here("publish", "room", "anyone?")).code).toBe(3);
});

test("the `call` command prints the reply of a name's holder, or why the call failed", async () => {
  const echo = shop.node.spawn((message) => {
    if (message === "fail") throw new Error("no\nway");
    return { got: message };
  });
  await shop.node.names.register("echo", echo);
  expect((await run("call", "echo", "5")).stdout).toBe('{"got":5}\n');
  expect((await here("call", "echo", "text of mine")).stdout).toBe('{"got":"text of mine"}\n');
  const failed = await here("call", "echo", "fail");
  expect(failed).toMatchObject({ code: 1, stdout: "" });
  expect(failed.stderr).toMatch(/^rollcall: .*no\\u000away \(outcome: unknown\)\n$/);
  expect((await here("call", "nobody", "x")).code).toBe(3);
  echo.exit();
  const silent = shop.node.spawn(() => new Promise(() => undefined));
  await shop.node.names.register("silent", silent);
  expect((await here("call", "silent", "x", "--timeout-ms", "200")).code).toBe(4);
  silent.exit();
});
test("the `watch` command prints the current state, then every change until it is interrupted", async () => {
  const { names } = shop.node;
  const worker = shop.node.spawn();
  await names.register("here", worker);
  await names.register("there", worker);
  await using watch = new Cli(["watch", "names", "--json"], shop.variables);
  await using plain = new Cli(["watch", "names", "there"], shop.variables);
  await using nodes = new Cli(["watch", "nodes"], shop.variables);
  await eventually(() => watch.lines.length === 1 && plain.lines.length === 1);
  await eventually(() => nodes.stdout.includes("= node web-1@"));
  expect(JSON.parse(watch.lines[0] ?? "")).toMatchObject({
    kind: "state",
    registrations: [{ name: "here" }, { name: "there" }],
  });
  await names.unregister("there");
  await names.register("there", worker, { meta: 1 });
  await names.update("there", () => 2);
  worker.exit();
  await eventually(() => watch.lines.length === 6 && plain.lines.length === 5);
  expect(watch.lines.map((line) => JSON.parse(line).kind)).toStrictEqual([
    "state",
    "unregistered",
    "registered",
    "updated",
    "unregistered",
    "unregistered",
  ]);
  expect(plain.lines).toStrictEqual([
    `= name there  ${worker.pid}`,
    `- name there  ${worker.pid}  (released)`,
    `+ name there  ${worker.pid}  1`,
    `~ name there  ${worker.pid}  2`,
    `- name there  ${worker.pid}  2  (normal)`,
  ]);
  for (const cli of [watch, plain, nodes]) cli.signal("SIGINT");
  expect([await watch.ended(), await plain.ended(), await nodes.ended()]).toStrictEqual([130, 130, 130]);
});

test("the `watch` command exits when its pipe closes, even without further events", async () => {
  const script = '"$0" dist/cli/main.js watch nodes | head -1';
  const run = promisify(execFile);
  const { stdout } = await run("bash", ["-c", script, process.execPath], {
    env: environmentOf(shop.variables),
  });
  expect(stdout).toMatch(/^= node /);
});

test("the `watch` command exits silently when its output is closed", async () => {
  const worker = shop.node.spawn();
  await shop.node.names.register("first", worker);
  await using watch = new Cli(["watch", "names"], shop.variables);
  await eventually(() => watch.lines.length === 1);
  watch.child.stdout?.destroy();
  const churn = setInterval(() => void shop.node.names.update("first", (meta) => !meta), 20);
  try {
    expect([await watch.ended(), watch.stderr]).toStrictEqual([0, ""]);
  } finally {
    clearInterval(churn);
    worker.exit();
  }
});

test("`rollcall top` prints a cluster overview as text or as JSON lines", async () => {
  const worker = shop.node.spawn();
  await shop.node.names.register("seen", worker);
  const once = await run("top", "--once");
  expect(once.code).toBe(0);
  expect(once.stdout).toMatch(/names 1 {2}groups 0 {2}members 0/);
  expect(once.stdout).toMatch(/^web-1 +up +1 /m);
  await using top = new Cli(["top", "--json", "--interval-ms", "100"], shop.variables);
  await eventually(() => top.lines.length >= 2);
  worker.exit();
  const told = () => top.lines.some((line) => line.includes("- name seen"));
  await eventually(told);
  expect(JSON.parse(top.lines.at(-1) ?? "")).toMatchObject({ cluster: "shop", names: 0 });
  top.signal("SIGINT");
  expect(await top.ended()).toBe(130);
});

test.each<[string, readonly string[], Record<string, string>, number, RegExp]>([
  [
    "an unreachable bus",
    ["nodes"],
    { NATS_URL: "nats://127.0.0.1:1" },
    4,
    /Cannot connect to NATS at 127\.0\.0\.1:1/,
  ],
  [
    "an invalid environment variable",
    ["nodes"],
    { ROLLCALL_SECRET: "short" },
    2,
    /^rollcall: ROLLCALL_SECRET is a string of \d+ characters\. It must be/,
  ],
  [
    "unreachable lease servers",
    ["whereis", "x", "--strict"],
    { REDIS_URLS: "redis://127.0.0.1:1" },
    4,
    /0 of 1 \(1 needed\)/,
  ],
  ["an unknown flag", ["names", "--jason"], {}, 2, /unknown option '--jason'/],
  ["an unknown command", ["nmaes"], {}, 2, /unknown command 'nmaes'/],
  ["metadata that is not JSON", ["join", "room", "--meta", "{"], {}, 2, /--meta must be valid JSON/],
  [
    "an invalid number",
    ["call", "a", "b", "--timeout-ms", "soon"],
    {},
    2,
    /--timeout-ms is "soon"\. It must be/,
  ],
  ["an extra argument to `watch nodes`", ["watch", "nodes", "x"], {}, 2, /`watch nodes` accepts no key/],
  ["an invalid name", ["whereis", ""], {}, 2, /^rollcall: name is ""/],
  ["`register` without a command to run", ["register", "x"], {}, 2, /missing required argument 'command'/],
])(
  "the CLI reports a usage or connection error in a single line: %s",
  async (_what, words, variables, code, says) => {
    const ended = await rollcallInProcess(words, {
      ROLLCALL_BUS_PORT: String(await freePort()),
      ROLLCALL_LEASE_TTL_MS: "1000",
      ...variables,
    });
    expect([ended.code, ended.stdout]).toStrictEqual([code, ""]);
    const lines = ended.stderr
      .trim()
      .split("\n")
      .filter((line) => !/^Found no other node|^\(Did you mean/.test(line));
    expect(lines).toHaveLength(1);
    expect(lines[0]).toMatch(says);
  },
);

test("with LOG_LEVEL=debug the command line prints an error's stack trace", async () => {
  const { stderr } = await rollcall(["nodes"], { NATS_URL: "nats://127.0.0.1:1", LOG_LEVEL: "debug" });
  expect(stderr).toMatch(/\n {4}at /);
});

test("the bash completion script completes commands and flags", async () => {
  const { stdout } = await rollcall(["completion", "bash"]);
  const complete = async (...words: readonly string[]): Promise<string> => {
    const line = words.map((word) => `'${word}'`).join(" ");
    const script = `${stdout}\nCOMP_WORDS=(${line}); COMP_CWORD=${words.length - 1}; _rollcall; echo "\${COMPREPLY[*]}"`;
    return (await promisify(execFile)("bash", ["-c", script])).stdout.trim();
  };
  expect(await complete("rollcall", "w")).toBe("whereis watch");
  expect(await complete("rollcall", "whereis", "x", "--s")).toBe("--scope --strict");
  expect(await complete("rollcall", "--cluster", "shop", "reg")).toBe("register");
});

test("the `sim` and `demo` commands parse their own arguments, and return their own exit codes", async () => {
  const sim = await rollcall(["sim", "--seeds", "2", "--jobs", "1", "--json"]);
  expect(sim.code).toBe(0);
  expect(JSON.parse(sim.stdout)).toHaveProperty("seeds", 2);
  expect(await rollcall(["demo", "--twice"])).toMatchObject({ code: 2 });
});
