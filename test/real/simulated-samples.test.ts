import { existsSync, readFileSync } from "node:fs";
import { transformWithOxc } from "vite";
import { expect, test } from "vitest";
import { Programs } from "../support/program.ts";

/** A page, and a text that identifies one of its samples. */
type Sample = readonly [page: string, text: string];

interface Scenario {
  readonly samples: readonly Sample[];
  /** An expression that uses what the samples have started. Its value is printed. */
  readonly use?: string;
  readonly prints: string;
}

const CLIENT = 'connect("http://127.0.0.1:3000/socket", { token: () => "ann", params: { name: "ann" } })';
const SAY = `new Promise((done) => {
  const room = ${CLIENT}.channel("room:1");
  room.on("said", ({ line }) => done(line));
  room.push("say", { text: "hi" });
})`;

const SCENARIOS: readonly Scenario[] = [
  {
    samples: [
      ["../README", "// service.mjs"],
      ["../README", "// client.mjs"],
    ],
    prints: "an apple costs 12; clearing apple",
  },
  { samples: [["services", "startNode("]], prints: "5; 12" },
  { samples: [["objects", "startNode("]], prints: "1; [ 'milk' ]" },
  { samples: [["names", '"lobby"']], use: 'node.call({ name: "lobby" }, 0)', prints: "worker" },
  {
    samples: [["names", "node.singleton"]],
    use: 'sim.sleep(9_000).then(() => node.call({ name: "crawler" }, 0)).then((done) => done > 3)',
    prints: "true",
  },
  { samples: [["groups", "moves.broadcast"]], prints: "1" },
  { samples: [["groups", "presence.track"]], prints: "ann" },
  { samples: [["channels", "startNode("]], use: SAY, prints: "ann: hi" },
  {
    samples: [["channels", '.live("list:*"']],
    use: `${CLIENT}.live("list:home").calls.add("milk")`,
    prints: "1",
  },
  { samples: [["tutorial", "// server.mjs"]], use: SAY, prints: "ann: hi" },
  {
    samples: [
      ["guides/first-app", "// server.mjs"],
      ["guides/first-app", "// buy.mjs"],
    ],
    prints: "total 12",
  },
  {
    samples: [
      ["guides/first-app", "// server.mjs"],
      ["guides/first-app", "// buy.mjs"],
    ],
    use: `sim.sleep(25 * 3_600_000).then(() => node.object(objectNamed("cart"), "ann").add(5))`,
    prints: "total 12; 5",
  },
  {
    samples: [
      ["guides/worker-pool", "// worker.mjs"],
      ["guides/worker-pool", "// submit.mjs"],
    ],
    prints: "small-9.png",
  },
  { samples: [["guides/run-a-job-once", "// job.mjs"]], prints: "report for 2023-" },
  { samples: [["guides/one-owner-per-user", "// login.mjs"]], prints: "has phone" },
];

/** Runs each scenario twice with one seed. Samples that are only fragments find their variables among the globals. */
const RUNNER = `
import { createServer } from "node:http";
import { format } from "node:util";
import * as rollcall from "rollcall";
import { createChannels } from "rollcall/channels";
import { connect } from "rollcall/channels/client";
import { simulate } from "rollcall/testing";
import { z } from "zod";

const { log } = console;
async function run(files, use) {
  for (const round of [1, 2]) {
    const lines = [];
    console.log = (...values) => lines.push(format(...values));
    const report = await simulate({ seeds: 1, nodes: 1, async workload(sim) {
      const [node] = sim.nodes;
      Object.assign(globalThis, rollcall, { createChannels, createServer, z, node, worker: node.spawn(() => "worker") });
      for (const file of files) await import(file + "?" + round);
      if (use) console.log(await use(sim));
      await sim.sleep(2_000);
    } });
    log(JSON.stringify({ printed: lines.join("; "), report }));
  }
}
`;

async function codeOf([page, text]: Sample): Promise<string> {
  const blocks = [...readFileSync(`docs/${page}.md`, "utf8").matchAll(/```[jt]s\n(.*?)```/gs)];
  const code =
    blocks.find(([block]) => block.includes(text))?.[1] ?? expect.unreachable(`${text} in ${page}`);
  return (await transformWithOxc(code, "sample.ts")).code;
}

test("the docs' samples run unchanged inside simulate, alike in each run of a seed", async ({
  onTestFinished,
}) => {
  const programs = new Programs("simulated-samples");
  onTestFinished(() => programs.end());
  programs.write("shop.mjs", await codeOf(["guides/first-app", "// shop.mjs"]));
  let code = RUNNER;
  for (const [index, { samples, use }] of SCENARIOS.entries()) {
    const files = samples.map(async (sample, part) => {
      programs.write(`${index}-${part}.mjs`, await codeOf(sample));
      return `./${index}-${part}.mjs`;
    });
    code += `await run(${JSON.stringify(await Promise.all(files))}, ${use && `(sim) => ${use}`});\n`;
  }
  const program = programs.run(
    "runner",
    `process.chdir(${JSON.stringify(programs.folder)});${code}`,
    "3000",
    "phone",
  );
  expect(await program.ended(), program.output).toBe(0);
  const lines = program.output.trim().split("\n");
  for (const [index, { prints }] of SCENARIOS.entries()) {
    const [first = "", second] = lines.slice(2 * index);
    expect(JSON.parse(first).printed).toContain(prints);
    expect(second).toBe(first);
  }
  expect(existsSync(`${programs.folder}/states`)).toBe(false);
});
