import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { freePort } from "../../support/network/free-port.ts";

/** Starts a node whose wall clock is off by `offsetMs`. Each message makes it take a lock, and answer with the token. */
async function start(port: number, offsetMs: number) {
  const source = `
    const wallMs = Date.now;
    Date.now = () => wallMs() + ${offsetMs};
    const { embeddedBus, startNode } = await import("rollcall");
    const logger = { debug() {}, info() {}, warn() {}, error() {} };
    const node = await startNode({ cluster: "tokens", bus: embeddedBus({ port: ${port} }), logger });
    process.on("message", () => node.strictNames.withLock("invoice", ({ token }) => process.send(String(token)), { timeoutMs: 30_000 }));
    process.send("ready");`;
  const child = spawn(process.execPath, ["--input-type=module", "--eval", source], {
    stdio: ["ignore", "inherit", "inherit", "ipc"],
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  await once(child, "message");
  const lock = async (): Promise<bigint> => {
    child.send("lock");
    return BigInt((await once(child, "message"))[0]);
  };
  return { child, lock };
}

test("a new embedded host grants a higher token, although it started after the clock was set back", async () => {
  const port = await freePort();
  const host = await start(port, 0);
  const successor = await start(port, -600_000);
  const last = await host.lock();
  host.child.kill("SIGKILL");
  expect(await successor.lock()).toBeGreaterThan(last);
});
