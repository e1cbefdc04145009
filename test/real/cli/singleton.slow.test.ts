import { afterEach, beforeEach, expect, test } from "vitest";
import type { AcquireName } from "../../../src/cli/singleton/acquirers.ts";
import { Singleton } from "../../../src/cli/singleton/singleton.ts";
import { embeddedBus, startNode } from "../../../src/index.ts";
import { freePort } from "../../support/network/free-port.ts";

// A watchdog starts with the same flags as this process, which here runs the sources.
beforeEach(() => {
  process.execArgv.push("--import", "tsx");
});

afterEach(() => {
  process.execArgv.splice(-2);
});

test("when the CLI restarts a job, the first run's watchdog process does not kill the second run", async () => {
  await using node = await startNode({ cluster: "rounds", bus: embeddedBus({ port: await freePort() }) });
  let round = 0;
  // The name is lost in the first round and reacquired at once, before the pipe to the first watchdog is seen to close.
  const acquire: AcquireName = async () => {
    round += 1;
    const lost = round === 1 ? AbortSignal.abort() : new AbortController().signal;
    return { token: undefined, lost, remainingMs: () => 60_000, release: async () => undefined };
  };
  const said: string[] = [];
  const end = await new Singleton({
    variables: process.env,
    node,
    acquire,
    name: "job",
    command: ["sh", "-c", "exit 7"],
    times: { warnMs: 100, graceMs: 1_000, marginMs: 50 },
    beatMs: 100,
    reacquires: true,
    say: (text) => said.push(text),
  }).run();
  expect([round, end]).toStrictEqual([2, { kind: "exit", exitCode: 7, isAbrupt: false }]);
  expect(said).toStrictEqual([
    'This node has lost the name "job", or is about to. The command is stopped, because another node may start it.',
  ]);
});
