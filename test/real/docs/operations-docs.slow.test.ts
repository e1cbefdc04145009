import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { simulate } from "../../../src/testing.ts";
import { Programs } from "../../support/docs/sample-runner.ts";
import type { OsProcess } from "../../support/processes/os-process.ts";

const TROUBLESHOOTING = readFileSync("docs/troubleshooting.md", "utf8");
const SOURCE = readdirSync("src", { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(".ts"))
  .map((name) => readFileSync(join("src", name), "utf8"))
  .join("\n");

function firstGroups(text: string, pattern: RegExp): readonly string[] {
  return [...text.matchAll(pattern)].map(([, group = ""]) => group);
}

/** Runs the page's program that contains `text`. */
function runProgram(page: string, text: string): OsProcess {
  const programs = new Programs("operations");
  onTestFinished(() => programs.end());
  const blocks = firstGroups(readFileSync(page, "utf8"), /```js\n([\s\S]*?)```/g);
  const code = blocks.find((block) => block.includes(text));
  if (code === undefined) throw new Error(`No program in ${page} contains ${text}.`);
  return programs.run("program", code);
}

test("the troubleshooting page lists every error code", () => {
  const codes = firstGroups(SOURCE, /extends RollcallError \{\s+readonly code = "(\w+)"/g);
  expect(codes.length).toBeGreaterThan(24);
  expect([...firstGroups(TROUBLESHOOTING, /^\| `(\w+)`/gm)].sort()).toEqual([...codes].sort());
});

test("the troubleshooting page quotes warnings exactly as in the source", () => {
  const quoted = firstGroups(TROUBLESHOOTING, /\*\*"(.+?)"\*\*/g);
  expect(quoted.length).toBeGreaterThan(20);
  expect(quoted.filter((warning) => !SOURCE.includes(warning))).toEqual([]);
});

test("the troubleshooting page quotes the errors of changing a message, and a copy has none", async () => {
  type Message = { n?: number; x?: number; list: number[] };
  const changes: Record<string, (message: Message) => unknown> = {
    "Cannot add property x, object is not extensible": (message) => Object.assign(message, { x: 1 }),
    "Cannot assign to read only property": (message) => message.list.sort(),
    "Cannot delete property": (message) => delete message.n,
  };
  await simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const node = sim.pick(sim.nodes);
      const call = (handler: (message: Message) => unknown) =>
        node.call(node.spawn(handler), { n: 1, list: [2, 1] });
      for (const [text, change] of Object.entries(changes)) {
        expect(TROUBLESHOOTING).toContain(`\`${text}\``);
        await expect(call(change)).rejects.toThrow(text);
        await call((message) => change(structuredClone(message)));
      }
    },
  });
});

test.each(["sim.partition([a]", "sim.leases.servers", "30 * DAY"])(
  "the docs' simulation with %s passes",
  async (text) => {
    expect(await runProgram("docs/testing.md", text).ended()).toBe(0);
  },
);

test("no sample stops listening after its first signal", () => {
  const files = ["docs", "examples"]
    .flatMap((folder) => readdirSync(folder, { recursive: true }).map((name) => join(folder, String(name))))
    .filter((file) => /\.(md|m?js|ts)$/.test(file) && !file.includes("node_modules"));
  const listensOnce = /(process\.once\(|once\(process, )("SIG|signal)/;
  expect(["README.md", ...files].filter((file) => listensOnce.test(readFileSync(file, "utf8")))).toEqual([]);
});
