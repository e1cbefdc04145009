// Needs: POSIX

import { execFile, spawn } from "node:child_process";
import { randomBytes, randomFillSync, randomInt, randomUUID } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";
import { describe, expect, onTestFinished, test } from "vitest";
import { type Simulation, simulate } from "../../../src/testing.ts";

async function run(work: (sim: Simulation) => unknown, seeds = 1): Promise<void> {
  await simulate({ seeds, nodes: 1, workload: async (sim) => void (await work(sim)) });
}

test.each(["setTimeout", "setImmediate"] as const)("ticks run before promises after %s", (timer) =>
  run(async (sim) => {
    const order: string[] = [];
    globalThis[timer](() => {
      void Promise.resolve().then(() => order.push("promise"));
      process.nextTick(() => order.push("tick"));
    });
    await sim.sleep(5);
    expect(order).toEqual(["tick", "promise"]);
  }),
);

test("a package's pool of random bytes changes no other values", async () => {
  const drawn: unknown[] = [];
  const draw = (): void => {
    if (drawn.length === 0) randomFillSync(Buffer.alloc(4_096));
    drawn.push([randomInt(2 ** 40), randomUUID(), randomBytes(16)]);
    expect(randomBytes(16)).not.toEqual(randomBytes(16));
  };
  await run(draw);
  await run(draw);
  expect(drawn[1]).toEqual(drawn[0]);
});

describe("child processes in a simulation", () => {
  test("a command takes no virtual time", () =>
    run(async (sim) => {
      const { nowMs } = sim;
      const { stdout } = await promisify(execFile)("sh", ["-c", "(sleep 0.05; echo late) &"]);
      await expect(promisify(execFile)("./no-such-program")).rejects.toThrow("ENOENT");
      expect([stdout, sim.nowMs]).toEqual(["late\n", nowMs]);
    }));

  test("time passes beside an unreferenced child", () =>
    run(async (sim) => {
      const child = spawn("sleep", ["4"]);
      child.unref();
      await sim.sleep(1);
      expect(child.kill()).toBe(true);
    }));
});

describe("the message of a failed seed", () => {
  test.each<[string, (port: number) => unknown]>([
    ["a worker thread", () => void new Worker("", { eval: true }).terminate()],
    ["a real connection", (port) => once(connect(port, "127.0.0.1").end(), "close")],
    ["a long-running child process", () => spawn("sleep", ["1"]).unref()],
  ])("it names %s", async (what, start) => {
    const server = createServer().listen(0, "127.0.0.1");
    onTestFinished(() => void server.close());
    await once(server, "listening");
    const failing = run(async (sim) => {
      await start((server.address() as AddressInfo).port);
      await sim.sleep(1);
      throw new Error("too late");
    });
    await expect(failing).rejects.toThrow(`Virtual time did not wait for ${what}. Stub it`);
  });

  test("it mentions leftover state only after an earlier seed", async () => {
    const failAt = (seed: string) => run((sim) => expect(sim.seed).not.toBe(seed), 2).catch(String);
    expect(await failAt("1")).not.toMatch(/earlier seeds|did not wait/);
    expect(await failAt("2")).toContain("earlier seeds");
  });
});
