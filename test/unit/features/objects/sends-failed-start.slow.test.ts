import { expect, test } from "vitest";
import { type ClusterNode, defineObject, type ObjectStore } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const ENTRIES = Array.from({ length: 30 }, (_, index) => index);
const ALWAYS = Number.POSITIVE_INFINITY;
type Step = "state" | "onStart" | "claim";

function worldOf(sim: Simulation, failing: Step, times: number) {
  const [host, sender, spare] = sim.nodes as [ClusterNode, ClusterNode, ClusterNode];
  const handled: number[] = [];
  const fault = { attempts: 0, times };
  const step = async (name: Step): Promise<void> => {
    await sim.sleep(10);
    if (name === failing && ++fault.attempts <= fault.times) throw new Error("not now");
  };
  const Log = defineObject("log", {
    state: () => step("state").then(() => 0),
    onStart: () => step("onStart"),
    calls: { add: (_, entry: number) => void handled.push(entry) },
  });
  const store: ObjectStore = {
    async claim(id, ...args) {
      if (id.key === "audit") await step("claim");
      return sim.objects.claim(id, ...args);
    },
    save: (...args) => sim.objects.save(...args),
    due: (...args) => sim.objects.due(...args),
  };
  const send = (entries = ENTRIES): void => {
    for (const entry of entries) sender.send({ object: "log", key: "audit" }, { call: "add", args: [entry] });
  };
  const call = () => sender.object(Log, "audit").add(-1);
  return { sim, host, sender, spare, handled, fault, Log, store, send, call };
}

/** Returns the warnings about one-way messages. */
async function run(
  failing: Step,
  times: number,
  workload: (world: ReturnType<typeof worldOf>) => Promise<void>,
) {
  const warnings: object[] = [];
  const warn = (details: object, message: string) => void (/one-way/.test(message) && warnings.push(details));
  await simulate({
    seeds: 1,
    options: { logger: { debug() {}, info() {}, warn, error: warn } },
    async workload(sim) {
      const world = worldOf(sim, failing, times);
      world.host.host(world.Log, { store: world.store });
      await sim.sleep(500);
      await workload(world);
    },
  });
  return warnings;
}

test.each(["state", "onStart"] as const)("each failure of %s costs one send", async (hook) => {
  await run(hook, 2, async ({ handled, send, sender, sim }) => {
    send();
    await sim.sleep(2_000);
    expect(handled).toEqual(ENTRIES.slice(2));
    expect(sender.stats().messages).toMatchObject({ handlerErrors: 2, undelivered: 0 });
  });
});

test("after a failed start, calls fail and sends wait", async () => {
  await run("onStart", 1, async ({ call, handled, send, sim }) => {
    await expect(call()).rejects.toThrow("not now");
    send();
    await expect(call()).rejects.toThrow("not now");
    await sim.sleep(1_000);
    expect(handled).toEqual(ENTRIES);
  });
});

test("all sends fail after four failed starts, and calls work soon after", async () => {
  const warnings = await run("onStart", ALWAYS, async ({ call, fault, send, sender, sim }) => {
    send();
    await sim.sleep(7_000);
    expect(fault.attempts).toBe(4);
    fault.times = 0;
    await call();
    expect(sender.stats().messages).toMatchObject({ handlerErrors: 30, undelivered: 0 });
  });
  expect(warnings.length).toBeLessThan(12);
});

test("sends that wait for another start move with their object", async () => {
  await run("onStart", 3, async ({ fault, handled, host, Log, send, sim, spare, store }) => {
    send();
    await sim.eventually(() => fault.attempts === 3);
    spare.host(Log, { store });
    await spare.settled();
    await Promise.race([host.drain(), sim.sleep(1_000)]);
    await sim.sleep(1_000);
    expect(handled).toEqual(ENTRIES.slice(3));
  });
});

test.each([
  ["onStart", 1, { handlerErrors: 1, undelivered: 0 }],
  ["onStart", ALWAYS, { handlerErrors: 30, undelivered: 0 }],
  ["claim", ALWAYS, { handlerErrors: 0, undelivered: 30 }],
] as const)(
  "a last host's drain accounts for all sends if %s fails %d times",
  async (step, times, counts) => {
    const warnings = await run(step, times, async ({ handled, host, send, sender, sim }) => {
      send();
      const beganAtMs = sim.nowMs;
      await host.drain();
      expect(sim.nowMs - beganAtMs).toBeLessThan(13_000);
      expect(sender.stats().messages).toMatchObject(counts);
      expect(sender.stats().discarded?.receiverEnded).toBe(counts.undelivered);
      expect(handled).toEqual(ENTRIES.slice(counts.handlerErrors + counts.undelivered));
    });
    expect(warnings[0]).toMatchObject({ object: "log", key: "audit" });
  },
);

test("sends that are queued on a host that stops count as receiverEnded", async () => {
  const warnings = await run("claim", ALWAYS, async ({ host, send, sender, sim }) => {
    send();
    await sim.sleep(500);
    await host.stop();
    await sim.sleep(500);
    expect(sender.stats().discarded).toMatchObject({ receiverEnded: 30, noReceiver: 0 });
  });
  expect(warnings[0]).toMatchObject({ reason: "receiverEnded" });
});

test.each(["state", "code"])("new %s ends the wait for another start", async (repair) => {
  await run("onStart", 3, async ({ fault, handled, host, Log, send, sender, sim, store }) => {
    send();
    await sim.eventually(() => fault.attempts === 3);
    if (repair === "state")
      void sender.states("log").import('{"key":"audit","state":1}\n', { overwrite: true });
    else host.host(defineObject("log", { ...Log.definition }), { store, replace: true });
    await sim.sleep(250);
    expect(handled).toEqual(ENTRIES.slice(3));
  });
});
