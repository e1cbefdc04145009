import { expect, test } from "vitest";
import { DEFAULT_TIMES } from "../../../../src/monitor/settings.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** A node that pings one peer per bus server, as it does when it switches servers, and its peers on one other server. */
async function withPeers(...names: string[]) {
  const shells = new Shells("witnesses");
  shells.network.linkServers("own", "other");
  for (const name of names)
    await shells.start(name, { bus: shells.network.bus(name, { serverId: "other" }) });
  const mover = await shells.startShell("mover", { bus: shells.network.bus("mover", { serverId: "own" }) });
  await shells.run(2_000);
  /** Resolves to the names of the peers that have replied. */
  const ping = async (signal = new AbortController().signal) => {
    const subjects = await shells.until(mover.pingServers(signal));
    return subjects?.map((subject) => subject.split(".").at(-1));
  };
  const hang = (name: string) => shells.network.partition([[name]], { blackHole: true });
  return { hang, ping, shells };
}

test("a node checking connectivity for a NATS server switch tries another peer if the first hangs", async () => {
  const { hang, ping } = await withPeers("a", "b");
  const [witness = "", ...others] = (await ping()) ?? [];
  expect(others).toEqual([]);
  hang(witness);
  expect(await ping()).toBeUndefined();
  expect(await ping()).toEqual([witness === "a" ? "b" : "a"]);
});

test("a node checking connectivity for a NATS server switch retries its only peer until it answers", async () => {
  const { hang, ping, shells } = await withPeers("a");
  hang("a");
  expect([await ping(), await ping()]).toEqual([undefined, undefined]);
  shells.network.heal();
  expect(await ping()).toEqual(["a"]);
});

test("a node checking connectivity for a NATS server switch stops waiting for a peer declared down", async () => {
  const { hang, ping, shells } = await withPeers("a");
  hang("a");
  await shells.run(DEFAULT_TIMES.deadAfterMs - 1_500);
  expect([await ping(), await ping()]).toEqual([undefined, []]);
});

test("aborting a switch of NATS servers ends the wait for a hung peer", async () => {
  const { hang, ping, shells } = await withPeers("a");
  hang("a");
  const beganMs = shells.clock.now().monotonicMs;
  const move = new AbortController();
  shells.clock.after(100, () => move.abort());
  expect(await ping(move.signal)).toBeUndefined();
  expect(shells.clock.now().monotonicMs).toBe(beganMs + 100);
});
