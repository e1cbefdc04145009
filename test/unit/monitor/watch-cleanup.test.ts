import { expect, test } from "vitest";
import { makePid } from "../../../src/kernel/ids.ts";
import { addToDigest } from "../../../src/monitor/digest.ts";
import { MAX_EXITS_IN_FLIGHT, WATCHER_SILENCE_MS } from "../../../src/monitor/limits.ts";
import { WatcherRecord } from "../../../src/monitor/watches/watcher-record.ts";
import { retainedBy } from "../retained.ts";
import { MonitorNetwork } from "./monitor-network.ts";

function setUp() {
  const network = new MonitorNetwork(2);
  return { network, here: network.side(0), there: network.side(1) };
}

test("cancelled process and node monitors never fire and leave no state", () => {
  const { network, here, there } = setUp();
  const monitors = [here, there].flatMap((side, index) => {
    network.feed(here, { kind: "monitorNode", monitor: 100 + index, node: side.id });
    return [100 + index, network.watch(here, network.spawn(side))];
  });
  for (const monitor of [...monitors, ...monitors]) network.feed(here, { kind: "demonitor", monitor });
  network.run(10_000);
  for (const side of [here, there]) {
    expect(side.monitors.deadlineMs).toBeUndefined();
    expect(retainedBy(side.monitors, ["LocalProcesses", "Monitors.#up"])).toEqual(
      side === here ? [] : ["IncomingWatches.#watchers"],
    );
  }
  network.down(here, there);
  expect(here.fired).toEqual([]);
});

test("a remote process monitor is eventually freed even if the message cancelling it is lost", () => {
  const { network, here, there } = setUp();
  const monitor = network.watch(here, network.spawn(there));
  network.deliver();
  network.loses = ({ kind }) => kind === "unwatch" || kind === "watchCheck";
  network.feed(here, { kind: "demonitor", monitor });
  network.run(WATCHER_SILENCE_MS - 1);
  expect(there.monitors.gauges().watchesHeld).toBe(1);
  network.run(1);
  expect(there.monitors.gauges().watchesHeld).toBe(0);
});

test("a node drops a peer's old monitors when that peer rejoins", () => {
  const { network, here, there } = setUp();
  network.watch(here, network.spawn(there));
  network.deliver();
  network.down(here, there);
  network.up(here, there);
  network.feed(there, { kind: "peerRejoined", node: here.id });
  network.deliver();
  expect(there.monitors.gauges().watchesHeld).toBe(0);
});

test("a checksum reveals when two nodes disagree about their process monitors", () => {
  const record = new WatcherRecord({ nowMs: () => 0, roundTripMs: () => 0 });
  record.add(1);
  const digest = addToDigest(0, 1);
  const checks = [
    [1, digest, 0],
    [2, digest, 0],
    [1, addToDigest(0, 2), 0],
    [1, digest, 1],
  ] as const;
  expect(checks.map(([count, hash, seen]) => record.check(count, hash, seen).kind)).toEqual([
    "same",
    "different",
    "different",
    "different",
  ]);
});

test("missing too many exit notifications triggers a full resync of process monitors", () => {
  const record = new WatcherRecord({ nowMs: () => 0, roundTripMs: () => 0 });
  const serials = Array.from({ length: 2 * MAX_EXITS_IN_FLIGHT + 1 }, (_, index) => index + 1);
  record.recordExits(serials);
  const checkMissing = (count: number) =>
    record.check(count, serials.slice(-count).reduce(addToDigest, 0), serials.length - count).kind;
  expect([MAX_EXITS_IN_FLIGHT, MAX_EXITS_IN_FLIGHT + 1].map(checkMissing)).toEqual(["behind", "different"]);
});

test("a node's isAlive check is true only for its own running processes", () => {
  const { network, here, there } = setUp();
  const pid = network.spawn(here);
  expect([pid, makePid(there.id, 1), pid].map((each) => here.local.isAlive(each))).toEqual([
    true,
    false,
    true,
  ]);
  network.exit(here, pid);
  expect(here.local.isAlive(pid)).toBe(false);
});

test("requests to resync process monitors back off until they succeed", () => {
  const network = new MonitorNetwork(2);
  const [watcher, watched] = [network.side(0), network.side(1)];
  network.loses = ({ kind }) => kind === "watch" || kind === "watchAll";
  network.watch(watcher, network.spawn(watched));
  network.run(20_000);
  expect(watched.monitors.counts.repairs).toBeLessThan(10);
  network.loses = () => false;
  network.run(5_000);
  expect(watched.monitors.gauges().watchesHeld).toBe(1);
});

test("a burst of process exits on a high-latency link triggers no resync of process monitors", () => {
  const record = new WatcherRecord({ nowMs: () => 0, roundTripMs: () => 2_000 });
  const serials = Array.from({ length: 5 * MAX_EXITS_IN_FLIGHT }, (_, index) => index + 1);
  record.recordExits(serials);
  expect(record.check(serials.length, serials.reduce(addToDigest, 0), 0)).toEqual({ kind: "same" });
});

test("a watcher that lags behind a burst of exits is repaired only when it stops making progress", () => {
  const record = new WatcherRecord({ nowMs: () => 0, roundTripMs: () => 0 });
  const lag = 3 * MAX_EXITS_IN_FLIGHT;
  const serials = Array.from({ length: 10 * lag }, (_, index) => index + 1);
  for (const serial of serials) record.add(serial);
  const exit = (start: number) => {
    for (const serial of serials.slice(start, start + lag)) {
      record.remove(serial);
      record.recordExits([serial]);
    }
  };
  const check = (seen: number, lost: number[] = []) => {
    const watched = [...lost, ...serials.slice(seen)];
    return record.check(watched.length, watched.reduce(addToDigest, 0), seen).kind;
  };
  exit(0);
  for (const seen of [lag, 2 * lag, 3 * lag]) {
    exit(seen);
    expect(check(seen)).toBe("same");
  }
  expect(check(3 * lag)).toBe("behind");
  expect(check(3 * lag + 2, [3 * lag + 1])).toBe("different");
});
