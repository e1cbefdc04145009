import { expect, test } from "vitest";
import { NameTakenError, NoSuchNameError, TimeoutError } from "../../../../src/index.ts";
import { onThreeNodes } from "../three-nodes.ts";

test("a waiting register and a lock outlast an outage of the lease servers", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    sim.partition([a, b, c], sim.leases.servers);
    const lease = a.strictNames.register("billing", a.spawn(), { wait: true });
    const lock = b.strictNames.withLock("invoice", () => "ran");
    await expect(c.strictNames.lookup("billing")).rejects.toMatchObject({ code: "NO_QUORUM" });
    await sim.sleep(2_000);
    sim.heal();
    expect([(await lease).isHeld(), await lock]).toEqual([true, "ran"]);
  }));

test("whereis and a watch without a name see a remote holder only after a lookup", () =>
  onThreeNodes(async ([a, b], sim) => {
    const events = b.strictNames.watch();
    await events.next();
    const event = events.next();
    const { pid } = await a.strictNames.register("billing", a.spawn());
    expect(await Promise.race([event, sim.sleep(5_000)])).toBeUndefined();
    expect(b.strictNames.whereis("billing")).toBeUndefined();
    await b.strictNames.lookup("billing");
    expect(b.strictNames.whereis("billing")).toMatchObject({ pid });
    expect((await event).value).toMatchObject({ kind: "registered", holder: { pid } });
  }));

test("a watch of a strict name can miss a brief holder", () =>
  onThreeNodes(async ([a, b], sim) => {
    const events = b.strictNames.watch("billing");
    await events.next();
    await sim.sleep(100);
    await a.strictNames.withLock("billing", () => {});
    const { pid } = await a.strictNames.register("billing", a.spawn(), { wait: true });
    expect((await events.next()).value).toMatchObject({ kind: "registered", holder: { pid } });
  }));

test("neither strict names nor locks are reentrant", () =>
  onThreeNodes(async ([a]) => {
    const { pid } = await a.strictNames.register("billing", a.spawn());
    await expect(a.strictNames.register("billing", pid)).rejects.toThrow(NameTakenError);
    const inner = () => a.strictNames.withLock("invoice", () => {}, { timeoutMs: 300 });
    await expect(a.strictNames.withLock("invoice", inner)).rejects.toThrow(TimeoutError);
  }));

test("{ name } does not address a strict name", () =>
  onThreeNodes(async ([a]) => {
    await a.strictNames.register(
      "billing",
      a.spawn(() => "answer"),
    );
    await expect(a.call({ name: "billing" }, 0)).rejects.toThrow(NoSuchNameError);
  }));

test("a node that is cut off lists only its own strict names", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    for (const node of [a, b]) await node.strictNames.register(node.name, node.spawn());
    sim.partition([a], [b, c]);
    await sim.eventually(() => a.nodes().length === 1);
    const { holders, unanswered } = await a.strictNames.list();
    expect([[...holders.keys()], unanswered]).toEqual([[a.name], []]);
  }));

test("a node's first request finds a name taken although its holder is cut off from the other nodes", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const lease = await a.strictNames.register("billing", a.spawn());
    sim.partition([a], [b, c]);
    await sim.sleep(15_000);
    await expect(b.strictNames.register("billing", b.spawn())).rejects.toBeInstanceOf(NameTakenError);
    expect(await c.strictNames.withLock("billing", () => "ran", { ifAvailable: true })).toBeUndefined();
    await expect(b.call({ strictName: "billing" }, "who?")).rejects.toMatchObject({ code: "NODE_DOWN" });
    expect(lease.isHeld()).toBe(true);
  }));

test("a name is found taken although its holder is cut off and a lease server is unreachable", () =>
  onThreeNodes(async ([a, b], sim) => {
    const lease = await a.strictNames.register("billing", a.spawn());
    await b.strictNames.lookup("billing");
    sim.partition([a, ...sim.leases.servers.slice(0, 1)], [b]);
    await sim.sleep(15_000);
    await expect(b.strictNames.register("billing", b.spawn())).rejects.toBeInstanceOf(NameTakenError);
    expect(lease.isHeld()).toBe(true);
  }));

test("the last of three nodes still gets names and locks", () =>
  onThreeNodes(async ([a, b, c]) => {
    await Promise.all([a.drain(), b.drain()]);
    expect(await c.names.register("lobby", c.spawn())).toMatchObject({ node: c.id });
    expect(await c.strictNames.withLock("billing", () => "ran")).toBe("ran");
  }));
