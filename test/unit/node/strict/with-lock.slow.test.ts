import { expect, test } from "vitest";
import { cutOff, run } from "./with-lock-fixture.ts";

test("K4: a name that is lost during the wait for another is taken again", () =>
  run(async (sim, a, b) => {
    const other = await b.strictNames.register("y", b.spawn());
    const held = a.strictNames.withLock(["x", "y"], ({ isHeld }) => isHeld(), { timeoutMs: 120_000 });
    await sim.eventually(() => a.stats().leases.held === 1);
    cutOff(sim, a);
    await sim.eventually(() => a.stats().leases.lost === 1);
    sim.heal();
    await other.release();
    expect(await held).toBe(true);
  }));
