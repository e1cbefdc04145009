import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { needsOf, whyUnmet } from "../../../scripts/test-needs.ts";
import { filesOf } from "../../../scripts/test-suites.ts";
import { natsBus, startNode } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { describeWith } from "../../support/optional.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

test("a file's name says which suite it is in", () => {
  const [quick, rest] = [filesOf("quick"), filesOf("rest")];
  expect([...quick, ...rest].sort()).toEqual([...filesOf("all")].sort());
  expect(rest).toEqual(filesOf("all").filter((file) => file.endsWith(".slow.test.ts")));
});

test("npm test needs no program besides NATS, Redis and PostgreSQL", () => {
  expect(new Set(filesOf("quick").flatMap(needsOf))).toEqual(
    new Set(["POSIX", "nats-server", "redis-server", "postgres"]),
  );
});

test("an unmet need names its remedy on that system", () => {
  expect(whyUnmet("no-such-server", "darwin")).toContain("brew install no-such-server");
  expect([whyUnmet("Linux", "linux"), whyUnmet("Linux", "darwin")]).toEqual([undefined, "they need Linux"]);
});

test.each([
  ["Ctrl-C", (pid: number) => process.kill(-pid, "SIGINT")],
  ["SIGTERM to npm alone", (pid: number) => process.kill(pid, "SIGTERM")],
  ["SIGINT to npm alone", (pid: number) => process.kill(pid, "SIGINT")],
])("the node of npm start drains at %s", async (how, interrupt) => {
  await using nats = await NatsServer.start();
  await using node = await startNode({ cluster: "default", bus: natsBus({ servers: nats.url }) });
  const port = await freePort();
  const env = { ...process.env, NATS_URL: nats.url };
  const npm = spawn("npm", ["start", "--", "--port", `${port}`], { env, detached: true });
  const pid = npm.pid ?? expect.unreachable();
  const closed = once(npm, "close");
  onTestFinished(() => {
    if (!npm.stdout.closed) process.kill(-pid, "SIGKILL");
  });
  await eventually(
    async () => (await fetch(`http://127.0.0.1:${port}/readyz`).catch(() => undefined))?.ok === true,
  );
  const served = node.nodes().find(({ id }) => id !== node.id) ?? expect.unreachable();
  const { down } = node.monitor({ node: served.id });
  interrupt(pid);
  expect((await down).reason).toMatchObject({ cause: "left" });
  const exit = await closed;
  // npm exits with 0 only if it has waited for the server. Its repeat of Ctrl-C may hit a server that is already exiting.
  if (how !== "Ctrl-C") expect(exit).toEqual([0, null]);
});

describeWith("actionlint", "the GitHub workflow", (actionlint) => {
  test("actionlint accepts the workflow", () => {
    expect(spawnSync(actionlint, [".github/workflows/ci.yml"], { encoding: "utf8" })).toMatchObject({
      status: 0,
      stdout: "",
    });
  });
});
