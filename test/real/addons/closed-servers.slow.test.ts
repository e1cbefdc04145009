import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { Programs } from "../../support/docs/sample-runner.ts";
import { freePort } from "../../support/network/free-port.ts";

/** It runs in its own process, because the suite's leak checks hold every server until the test ends. */
const PROGRAM = `import { setTimeout } from "node:timers/promises";
import { embeddedBus, startNode } from "rollcall";
import { createChannels } from "rollcall/channels";
import { startProbes } from "rollcall/http";

const node = await startNode({ cluster: "closed", bus: embeddedBus({ port: Number(process.argv[2]) }) });
async function openAndClose(open, options) {
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  await (await open(node, { ...options, logger })).close();
  return new WeakRef(logger);
}
const loggers = {
  channels: await openAndClose(createChannels, { connect: () => ({ id: "ann" }) }),
  probes: await openAndClose(startProbes, { host: "127.0.0.1", port: 0, processMetrics: false }),
};
const kept = () => Object.keys(loggers).filter((name) => loggers[name].deref() !== undefined);
for (let polls = 0; polls < 100 && kept().length > 0; polls += 1) await setTimeout(50).then(() => gc());
console.log(JSON.stringify(kept()));
await node.stop();
`;

test("a running node keeps no closed server in memory", async ({ onTestFinished }) => {
  const programs = new Programs("closed-servers");
  onTestFinished(() => programs.end());
  const words = ["--expose-gc", programs.write("main.mjs", PROGRAM), String(await freePort())];
  expect(JSON.parse((await promisify(execFile)(process.execPath, words)).stdout)).toEqual([]);
});
