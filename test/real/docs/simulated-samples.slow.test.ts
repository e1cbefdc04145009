import { existsSync, readFileSync } from "node:fs";
import { basename } from "node:path";
import { transformWithOxc } from "vite";
import { expect, test } from "vitest";
import { CORE_PAGES, samplesOf } from "../../support/docs/core-pages.ts";
import { Programs } from "../../support/docs/sample-runner.ts";

/** A page and a text that identifies one of its samples, or an example and one of its files. */
type Sample = readonly [page: string, text: string];

interface Scenario {
  readonly samples: readonly Sample[];
  /** An expression that uses what the samples have started. Its value is printed. */
  readonly use?: string;
  /** An expression for the further variables that a fragment needs. */
  readonly given?: string;
  readonly prints: string;
}

const CLIENT = 'connect("http://127.0.0.1:3000/socket", { token: () => "ann", params: { name: "ann" } })';
const SAY = `new Promise((done) => {
  const room = ${CLIENT}.channel("room:1");
  room.on("said", ({ line }) => done(line));
  room.push("say", { text: "hi" });
})`;

/** Simulations cannot nest, so this omits the samples that call `simulate` themselves. */
const CORE_SCENARIOS = CORE_PAGES.flatMap(samplesOf)
  .filter(({ code }) => !code.includes("simulate("))
  .map(
    ({ page, code, output }): Scenario => ({
      samples: [[basename(page, ".md"), code]],
      prints: output.trimEnd().replaceAll("\n", "; "),
    }),
  );

const SCENARIOS: readonly Scenario[] = [
  ...CORE_SCENARIOS,
  { samples: [["../README", "// app.mjs"]], prints: "leads" },
  {
    samples: [
      ["examples/worker-pool", "service.mjs"],
      ["examples/worker-pool", "client.mjs"],
    ],
    prints: "an apple costs 12; clearing apple",
  },
  { samples: [["services", "startNode("]], prints: "5; 12" },
  { samples: [["services", "interface ServiceMeta"]], prints: "acme" },
  { samples: [["services", "OUT_OF_STOCK"]], prints: "3" },
  { samples: [["objects", "startNode("]], prints: "1; [ 'milk' ]" },
  {
    samples: [["jobs", "node.singleton<"]],
    use: 'sim.sleep(9_000).then(() => node.call({ name: "crawler" }, 0)).then((done) => done > 3)',
    prints: "true",
  },
  { samples: [["channels", "startNode("]], use: SAY, prints: "ann: hi" },
  {
    samples: [["channels", '.live("list:*"']],
    use: `${CLIENT}.live("list:home").calls.add("milk")`,
    prints: "1",
  },
  {
    samples: [
      ["examples/worker-pool", "worker.mjs"],
      ["examples/worker-pool", "submit.mjs"],
    ],
    prints: "small-9.png",
  },
  {
    samples: [["jobs", "// job.mjs"]],
    use: "sim.sleep(24 * 3_600_000)",
    prints: "T02:00:00.000Z",
  },
  {
    samples: [["jobs", "node.singletons("]],
    use: 'node.call({ name: "feed:initech" }, 0)',
    prints: "the feed of initech",
  },
  {
    samples: [
      ["options", "startNode("],
      ["groups", "node.groups.pick("],
    ],
    prints: "42",
  },
  {
    samples: [["stopping", "SIGINT"]],
    given: 'void setTimeout(() => process.emit("SIGTERM"), 2_000)',
    prints: "up; closed: stopped",
  },
  {
    samples: [["stopping", "probes.leave()"]],
    given: 'void setTimeout(() => process.emit("SIGTERM"), 2_000)',
    use: 'sim.settle().then(() => node.nodes().length + " node left")',
    prints: "drained; 1 node left",
  },
  {
    samples: [["options", '"europe"']],
    use: 'node.call({ name: "checkout", scope: "europe" }, 0)',
    prints: "worker",
  },
  { samples: [["objects", "defineRoom"]], prints: "heard hello" },
  { samples: [["objects", "node.send("]], given: "{ List: hostList(node) }", prints: "2" },
  {
    samples: [
      ["objects", "LIST_FULL"],
      ["objects", "node.watch("],
    ],
    given: "{ List: hostList(node), timer: setTimeout(() => node.stop(), 5_000) }",
    prints: "live [ 'milk' ]",
  },
  {
    samples: [["http", "startService("]],
    use: 'fetch("http://127.0.0.1:4782/livez").then(({ status }) => status)',
    prints: "; 200",
  },
  {
    samples: [["socket-io", "httpServer.listen"]],
    use: `new Promise((done) => {
      const socket = ioClient("http://127.0.0.1:3000", { forceNew: true, transports: ["websocket"] }).on("said", done);
      socket.on("connect", () => createEmitter(node).to("lobby").emit("said", "from another node"));
    })`,
    prints: "from another node",
  },
  {
    samples: [
      ["socket-io", "httpServer.listen"],
      ["options", '"europe"'], // Takes a round trip, in which the node learns of the server.
      ["socket-io", "createEmitter(node)"],
    ],
    use: "node.closed",
    prints: "stopped",
  },
];

/** Runs each scenario twice with one seed. Samples that are only fragments find their variables among the globals. */
const RUNNER = `
import { createServer } from "node:http";
import { format } from "node:util";
import * as rollcall from "rollcall";
import { createChannels } from "rollcall/channels";
import { connect } from "rollcall/channels/client";
import { createEmitter } from "rollcall/socket.io";
import { simulate } from "rollcall/testing";
import { io as ioClient } from "socket.io-client";
import { z } from "zod";

const { log } = console;
function hostList(node) {
  const List = defineObject("list", { state: () => [], calls: { add: (self, todo) => self.state.push(todo) }, reads: { todos: (state) => state } });
  node.host(List);
  return List;
}
async function run(files, given, use) {
  // Socket.IO fills its pools of random bytes at the first connection, which adds events. Round 0 is for that.
  for (const round of String(use).includes("ioClient") ? [0, 1, 2] : [1, 2]) {
    const lines = [];
    console.log = (...values) => lines.push(...format(...values).split("\\n"));
    const report = await simulate({ seeds: 1, nodes: 1, setup() {}, async workload(sim) {
      const [node] = sim.nodes;
      Object.assign(globalThis, rollcall, { createChannels, createServer, z, node, worker: node.spawn(() => "worker") });
      Object.assign(globalThis, await given(sim));
      for (const file of files) await import(file + "?" + round);
      if (use) console.log(await use(sim));
      await sim.sleep(2_000);
    } });
    if (round > 0) log(JSON.stringify({ printed: lines.join("; "), report }));
  }
}
`;

async function codeOf([page, text]: Sample): Promise<string> {
  if (page.startsWith("examples/")) return readFileSync(`${page}/${text}`, "utf8");
  const blocks = [...readFileSync(`docs/${page}.md`, "utf8").matchAll(/```[jt]s\n(.*?)```/gs)];
  const code =
    blocks.find(([block]) => block.includes(text))?.[1] ?? expect.unreachable(`${text} in ${page}`);
  return (await transformWithOxc(`${code}export {};`, "sample.ts")).code;
}

test("the docs' samples run unchanged inside simulate, alike in each run of a seed", async ({
  onTestFinished,
}) => {
  const programs = new Programs("simulated-samples");
  onTestFinished(() => programs.end());
  let code = RUNNER;
  for (const [index, { given, samples, use }] of SCENARIOS.entries()) {
    const files = samples.map(async (sample, part) => {
      programs.write(`${index}-${part}.mjs`, await codeOf(sample));
      return `./${index}-${part}.mjs`;
    });
    code += `await run(${JSON.stringify(await Promise.all(files))}, async (sim) => (${given}), ${use && `(sim) => ${use}`});\n`;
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
