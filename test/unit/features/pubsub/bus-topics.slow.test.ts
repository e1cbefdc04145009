import { describe, expect, test } from "vitest";
import { Shells } from "../../../support/clusters/shells.ts";
import { pubsubOf, range, setUp } from "./bus-topics-fixture.ts";

describe("an outage", () => {
  test("after a restart of the bus, messages wait until the other nodes have subscribed again", async () => {
    const { shells, b, onA, onB, got, note } = await setUp("restart");
    for (const user of range(20_000)) onB.subscribe(`user:${user}`, note);
    await shells.until(b.settled());
    for (const name of ["a", "b", "c"]) shells.network.disconnect(name);
    onA.broadcast("user:19999", "hello");
    for (const name of ["a", "b", "c"]) shells.network.reconnect(name);
    expect(shells.network.subscriptions).toBeLessThan(100);
    await shells.eventually(() => got.length > 0, 1_000);
    expect(shells.network.subscriptions).toBeGreaterThan(20_000);
  });

  test("messages wait for a node that takes longer to subscribe again than a silent node is waited for", async () => {
    const shells = new Shells("slow renewal");
    // Each window of subscriptions takes a round trip to the bus.
    const b = await shells.start("b");
    const a = await shells.start("a");
    const [onA, onB, got] = [pubsubOf(a), pubsubOf(b), [] as unknown[]];
    const process = b.spawn((message) => void got.push(message));
    for (const user of range(24_000)) onB.subscribe(`user:${user}`, process);
    await shells.until(Promise.all([a.settled(), b.settled()]));
    for (const name of ["a", "b"]) shells.network.disconnect(name);
    onA.broadcast("user:23999", "hello");
    const end = shells.network.clog("(server)", "b", 2_000);
    for (const name of ["a", "b"]) shells.network.reconnect(name);
    const beganMs = shells.clock.now().monotonicMs;
    await shells.eventually(() => got.length > 0, 120_000);
    expect(shells.clock.now().monotonicMs - beganMs).toBeGreaterThan(20_000);
    end();
  });
});
