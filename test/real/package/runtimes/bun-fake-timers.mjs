// Runs under `bun test`, and prints whether a call's timeout passes with real timers and with fake ones.
import { jest, test } from "bun:test";
import { optionsFromEnvironment, startNode } from "rollcall";

test("timeouts", async () => {
  const node = await startNode(optionsFromEnvironment());
  const silent = node.spawn(() => new Promise(() => {}));
  const call = () => node.call(silent, "?", { timeoutMs: 20 }).catch(({ code }) => code);
  const real = await call();
  jest.useFakeTimers();
  // A child process measures real time, which this process's timers no longer do.
  const fake = await Promise.race([call(), Bun.spawn(["sleep", "1"]).exited.then(() => "waiting")]);
  jest.useRealTimers();
  console.log(JSON.stringify({ real, fake }));
  await node.stop();
}, 60_000);
