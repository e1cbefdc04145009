import { expect, test } from "vitest";
import { natsBus, startNode } from "../../../src/index.ts";
import { Cli, rollcall } from "../../support/cli/command.ts";
import { isAlive } from "../../support/cli/journal.ts";
import { RunnerFixture } from "../../support/cli/runner-fixture.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

test("killing the CLI's job runner kills its job, and a standby runner takes over", async () => {
  await using fixture = await RunnerFixture.start();
  const { journal } = fixture;
  const first = await fixture.startInOrder(["one", "two", "three"], "stubborn");
  fixture.runnerOf(first).signal("SIGKILL");
  const second = await journal.started(2);
  expect(second.of).not.toBe(first.of);
  expect(second.token).toBeUndefined();
  expect(journal.overlaps).toStrictEqual([]);
});

test("the job of a hung CLI job runner is stopped before a standby runner starts it", async () => {
  await using fixture = await RunnerFixture.start();
  const { journal } = fixture;
  const first = await fixture.startInOrder(["one", "two"], "stubborn");
  fixture.runnerOf(first).signal("SIGSTOP");
  const second = await journal.started(2);
  expect(second.alive).toStrictEqual([]);
  expect(journal.overlaps).toStrictEqual([]);
});

test("the CLI's job runner forwards SIGTERM to its job, and stays registered until the job exits", async () => {
  await using fixture = await RunnerFixture.start();
  const { journal } = fixture;
  const first = await fixture.startInOrder(["one", "two"], "slow");
  const runner = fixture.runnerOf(first);
  runner.signal("SIGTERM");
  expect(await runner.ended()).toBe(3);
  await journal.started(2);
  expect(journal.lines.filter(({ pid, kind }) => pid === first.pid && kind === "end")).toHaveLength(1);
  expect(journal.overlaps).toStrictEqual([]);
});

test("the CLI's job runner stops its job and exits with 5 when it loses its registered name", async () => {
  await using fixture = await RunnerFixture.start();
  const { journal } = fixture;
  const bus = natsBus({ servers: fixture.variables["NATS_URL"] ?? "" });
  await using node = await startNode({ cluster: "default", bus });
  for (const lose of [
    () => node.names.reregister("job", node.spawn()),
    () => node.names.unregister("job"),
  ] as const) {
    await node.names.unregister("job");
    const { length } = journal.starts;
    const runner = fixture.run(`runner-${length}`);
    await journal.started(length + 1);
    await node.names.waitFor("job");
    await lose();
    expect(await runner.ended()).toBe(5);
    expect(runner.stderr).toContain('lost the name "job"');
    expect(journal.lines.at(-1)?.kind).toBe("end");
  }
});

test("killing the CLI's job runner also ends the subprocesses of its job", async () => {
  const script = "sleep 300 & echo $!; sleep 300 & echo $!; wait";
  const variables = { ROLLCALL_BUS_PORT: String(await freePort()) };
  await using runner = new Cli(["register", "job", "--", "sh", "-c", script], variables);
  await eventually(() => runner.lines.length === 2, { what: () => runner.stderr });
  const children = runner.lines.map(Number);
  expect(children.every(isAlive)).toBe(true);
  runner.signal("SIGKILL");
  await eventually(() => !children.some(isAlive));
});

test.each<[string, readonly string[], number, string]>([
  ["exits with the exit code of its command", ["sh", "-c", "exit 42"], 42, ""],
  ["exits with 128 plus the signal that killed its command", ["sh", "-c", "kill -9 $$"], 137, ""],
  ["exits with 127 if its command is not found", ["no-such-command-here"], 127, "not found"],
  ["exits with 126 if its command is not executable", ["/etc/passwd"], 126, "denied"],
  [
    "passes the registered name, but no fencing token, to its command",
    ["sh", "-c", 'echo "$ROLLCALL_NAME/$ROLLCALL_FENCING_TOKEN"'],
    0,
    "a b/\n",
  ],
  [
    "passes arguments to its command unchanged",
    ["printf", "%s|", "a b", "$HOME", "--json", ";"],
    0,
    "a b|$HOME|--json|;|",
  ],
])("like a shell wrapper, the CLI's job runner %s", async (_what, command, code, words) => {
  const variables = { ROLLCALL_BUS_PORT: String(await freePort()), ROLLCALL_FENCING_TOKEN: "stale" };
  const ended = await rollcall(["register", "a b", "--", ...command], variables);
  expect(ended).toMatchObject({ code });
  expect(ended.stdout + ended.stderr).toContain(words);
});

test("a job's shell gets a variable whose name had a byte order mark", async () => {
  const variables = {
    ROLLCALL_BUS_PORT: String(await freePort()),
    "\uFEFF# The shop\nSHOP": "marked",
    "\uFEFFTOWN": "marked",
    TOWN: "plain",
  };
  const ended = await rollcall(["register", "job", "--", "sh", "-c", 'echo "$SHOP $TOWN"'], variables);
  expect(ended).toMatchObject({ code: 0, stdout: "marked plain\n" });
});

test("a job without a bus gets --nats and --cluster, but no login", async () => {
  await using nats = await NatsServer.start();
  const seenWith = async (url: string, variables = {}): Promise<string> => {
    const job = ["sh", "-c", 'echo "$NATS_URL|$ROLLCALL_CLUSTER"'];
    const words = ["--nats", url, "--cluster", "shop", "register", "job", "--", ...job];
    return (await rollcall(words, { NODE_ENV: "production", ...variables })).stdout.trim();
  };
  expect(await seenWith(nats.url)).toBe(`${nats.url}|shop`);
  expect(await seenWith(nats.url, { ROLLCALL_CLUSTER: "own" })).toBe(`${nats.url}|own`);
  expect(await seenWith(nats.url, { NATS_URL: "own" })).toBe("own|");
  expect(await seenWith(nats.url, { ROLLCALL_BUS_PORT: String(await freePort()) })).toBe("|");
  expect(await seenWith(nats.url.replace("//", "//user:password@"))).toBe("|");
});

test("the CLI's job runner forwards stdin to its job, and a standby runner exits on Ctrl-C", async () => {
  await using nats = await NatsServer.start();
  const variables = { NATS_URL: nats.url };
  await using holder = new Cli(["register", "job", "--", "cat"], variables);
  holder.child.stdin?.write("hello\n");
  await holder.says("hello");
  await using waiting = new Cli(["register", "job", "--", "echo", "never"], variables);
  await waiting.says('Waiting for the name "job". It is held by');
  waiting.signal("SIGINT");
  expect(await waiting.ended()).toBe(130);
  expect(waiting.stdout).toBe("");
  holder.child.stdin?.end();
  expect(await holder.ended()).toBe(0);
});
