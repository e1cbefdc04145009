import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { createPubSub, type Inspection, natsBus, startNode } from "../../../src/index.ts";
import { SingleNodeCluster } from "../../support/cli/cluster.ts";
import { rollcall } from "../../support/cli/command.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { TROUBLES, TroubledCluster } from "../../support/processes/troubled-cluster.ts";

const GUIDE = readFileSync("docs/troubleshooting.md", "utf8");

/** Returns the cells of the headings and the first row of the table with this title. */
function topOf(text: string, title: string): string[][] {
  const lines = text.split(`${title}\n`)[1]?.split("\n") ?? [];
  return lines.slice(0, 2).map((line) => line.split(/ {2,}/));
}

test("one `inspect` names five troubles in three OS processes, in the lists that the guide names", async () => {
  await using game = await TroubledCluster.open();
  const { code, stdout } = await rollcall(
    ["inspect", "--limit", "2", "--timeout-ms", "30000"],
    game.variables,
  );
  expect(code).toBe(0);
  for (const [title, { culprit, node }] of [
    ["Longest running callbacks", TROUBLES.running],
    ["Fullest mailboxes", TROUBLES.mailboxes],
    ["Most numerous processes and watches, each with one example", TROUBLES.counts],
    ["Busiest topics and groups, by sender", TROUBLES.broadcasts],
    ["Recent stalls of the event loop", TROUBLES.stalls],
  ] as const) {
    expect(topOf(stdout, title)[1], stdout).toEqual(expect.arrayContaining([node, culprit]));
    expect(GUIDE).toContain(`| ${title.split(",")[0]} |`);
  }
});

test("one `inspect` names a failing handler, a hanging lock and leaked watches in three OS processes", async () => {
  await using game = await TroubledCluster.open(
    new URL("../../support/processes/failing-node.ts", import.meta.url),
  );
  const { stdout } = await rollcall(["inspect", "--timeout-ms", "30000"], game.variables);
  for (const [title, ...cells] of [
    ["Most failures, each with the last error", "game-1", "sendReceipt", "TypeError"],
    ["Longest running callbacks", "game-2", "withLock", "payroll"],
    ["Most numerous processes and watches, each with one example", "game-3", "names.watch", "9000"],
  ] as const)
    expect(topOf(stdout, title)[1], stdout).toEqual(expect.arrayContaining(cells));
  expect(stdout).not.toMatch(/secret|no handler/);
});

test("`inspect` names a node that did not answer", async () => {
  await using shop = await SingleNodeCluster.open();
  // A report that exceeds `messageBytes` is never sent.
  await using mute = await startNode({
    cluster: "shop",
    bus: natsBus({ servers: shop.variables["NATS_URL"] ?? "" }),
    limits: { messageBytes: 16_384 },
  });
  for (let index = 0; index < 100; index++) {
    const handler = Object.defineProperty(() => {}, "name", { value: `handler${index}` });
    mute.groups.join("g".repeat(200), mute.spawn(handler));
  }
  shop.node.spawn(function checkout() {});
  expect(await rollcallInProcess(["inspect", "--window-ms", "0", "--limit", "100"], shop.variables)).toEqual({
    code: 0,
    stdout: expect.stringContaining("checkout"),
    stderr: `Node ${mute.id} is left out, because it did not answer.\n`,
  });
});

test("`inspect` escapes control characters, and leaves out empty lists", async () => {
  await using shop = await SingleNodeCluster.open();
  const run = (...words: string[]) =>
    rollcallInProcess(["inspect", "--window-ms", "0", ...words], shop.variables);
  expect(await run()).toEqual({ code: 0, stdout: "", stderr: "All lists are empty.\n" });

  const text = "a\u001b[2J\u009b\u202e";
  const member = shop.node.spawn(Object.defineProperty(() => {}, "name", { value: text }));
  await shop.node.names.register(text, member);
  shop.node.groups.join(text, member);
  createPubSub(shop.node).subscribe(`${text}\n`, function listen() {});

  const { stdout } = await run();
  expect(stdout.split("a\\u001b[2J\\u009b\\u202e")).toHaveLength(5);
  expect(stdout).toMatch(/^Most numerous.*\n([ -~]+\n){3}$/);
  const json = (await run("--json")).stdout;
  expect(json).toMatch(/^[ -~\n]+$/);
  expect(JSON.parse(json)).toEqual(await shop.node.inspect({ node: "web-1", windowMs: 0 }));
});

test("`inspect` selects a node, limits rows, and refuses wrong flags", async () => {
  await using shop = await SingleNodeCluster.open();
  const run = (...words: string[]) =>
    rollcallInProcess(["inspect", "--window-ms", "0", ...words], shop.variables);
  shop.node.spawn(function cart() {});
  shop.node.spawn(function checkout() {});
  const { counts }: Inspection = JSON.parse((await run("web-1", "--limit", "1", "--json")).stdout);
  expect(counts).toHaveLength(1);
  expect(await run("web-2")).toEqual({ code: 3, stdout: "", stderr: expect.stringContaining("No node has") });
  for (const flag of ["--limit=101", "--window-ms=10001", "--timeout-ms=0"])
    expect((await run(flag)).code).toBe(2);
});

test("`inspect` lists streams", async () => {
  await using shop = await SingleNodeCluster.open();
  const stream = shop.node.streams.spawn([1, 2]);
  await shop.node.names.register("export", stream);
  await shop.node.streams.read(stream).next();
  const { stdout } = await rollcallInProcess(["inspect", "--window-ms", "0"], shop.variables);
  expect(topOf(stdout, "Fullest streams")).toEqual([
    ["BYTES", "READERS", "NODE", "NAMES", "PID"],
    [`${shop.node.stats().streams?.bytes}`, "1", "web-1", "export", stream.pid],
  ]);
});
