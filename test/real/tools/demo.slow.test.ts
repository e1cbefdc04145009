import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { afterEach, expect, test } from "vitest";
import { shippedProgram } from "../../programs/program.ts";
import { eventually } from "../../support/eventually.ts";
import { printedLink } from "../../support/http/http-client.ts";
import { SHORT_LIVED_FLAGS } from "../../support/processes/node-flags.ts";

const started: ChildProcess[] = [];
const nodes = new Set<number>();

afterEach(() => {
  for (const child of started.splice(0)) child.kill("SIGKILL");
  for (const pid of nodes) if (isAlive(pid)) process.kill(pid, "SIGKILL");
  nodes.clear();
});

test("the demo with `--once` runs all steps, exits with 0, and leaves no process behind", async () => {
  const { demo, output } = startDemo(["--once"]);
  const [code] = await once(demo, "close");
  expect(output.text, "the whole output").not.toContain("✗ FAILED");
  expect(code, output.text).toBe(0);
  for (const scene of ["register names", "join a group", "killed with SIGKILL", "partitioned", "heals"]) {
    expect(output.text).toMatch(new RegExp(`^\\d\\. .*${scene}`, "m"));
  }
  expect(output.text).not.toContain("\u001b[");
  const times = [...output.text.matchAll(/^ +(\d+\.\d\d) s /gm)].map((match) => Number(match[1]));
  expect(times.length).toBeGreaterThan(20);
  expect(times).toStrictEqual([...times].sort((left, right) => left - right));
  expect(output.text.match(/✗/g), "the sign is explained, and not used").toHaveLength(1);
  expect(nodes.size).toBe(5);
  expect([...nodes].filter(isAlive)).toStrictEqual([]);
});

test("the demo's nodes exit when the demo is killed", async () => {
  const { demo } = startDemo([]);
  await eventually(() => nodes.size === 5);
  demo.kill("SIGKILL");
  await eventually(() => ![...nodes].some(isAlive));
});

test("Ctrl-C shuts down a running demo and its nodes cleanly", async () => {
  const { demo, output } = startDemo([]);
  await eventually(() => nodes.size === 5);
  demo.kill("SIGINT");
  const [code] = await once(demo, "close");
  expect(code).toBe(130);
  expect(output.text.match(/✗/g)).toHaveLength(1);
  expect([...nodes].filter(isAlive)).toStrictEqual([]);
});

test("the demo with `--shop` serves an application with traffic until Ctrl-C", async () => {
  const { demo, output } = startDemo(["--shop"]);
  await eventually(() => output.text.includes("Ctrl-C"));
  const { client } = printedLink(output.text);
  await eventually(async () =>
    /"catalog".*"cart".*"room:lobby"/.test(JSON.stringify((await client.get("/v1/application")).body)),
  );
  demo.kill("SIGINT");
  expect(await once(demo, "close")).toEqual([0, null]);
});

test("the demo prints its usage and exits with 2 on an unknown option", async () => {
  const { demo, output } = startDemo(["--twice"]);
  const [code] = await once(demo, "close");
  expect([code, output.text]).toStrictEqual([2, expect.stringContaining("Usage: rollcall demo")]);
});

function startDemo(args: readonly string[]) {
  const { NATS_URL: _, ...environment } = process.env;
  const demo = spawn(
    process.execPath,
    [...SHORT_LIVED_FLAGS, shippedProgram("tools/demo/main.js"), ...args],
    {
      env: environment,
    },
  );
  started.push(demo);
  const output = { text: "" };
  for (const stream of [demo.stdout, demo.stderr]) {
    stream.setEncoding("utf8").on("data", (text: string) => {
      output.text += text;
      for (const [, pid] of output.text.matchAll(/OS process (\d+)/g)) nodes.add(Number(pid));
    });
  }
  return { demo, output };
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
