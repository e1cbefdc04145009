import { expect, test } from "vitest";
import { makePid } from "../../../src/kernel/ids.ts";
import { addToDigest } from "../../../src/monitor/digest.ts";
import { MAX_EXITS_IN_FLIGHT, WATCHER_SILENCE_MS } from "../../../src/monitor/limits.ts";
import { WatcherRecord } from "../../../src/monitor/watches/watcher-record.ts";
import { retainedBy } from "../retained.ts";
import { Wired } from "./wired.ts";

function setUp() {
  const wired = new Wired(2);
  return { wired, here: wired.side(0), there: wired.side(1) };
}

test("cancelled process and node monitors never fire and leave no state", () => {
  const { wired, here, there } = setUp();
  const monitors = [here, there].flatMap((side, index) => {
    wired.feed(here, { kind: "watchNode", monitor: 100 + index, node: side.id });
    return [100 + index, wired.watch(here, wired.spawn(side))];
  });
  for (const monitor of [...monitors, ...monitors]) wired.feed(here, { kind: "unwatch", monitor });
  wired.run(10_000);
  for (const side of [here, there]) {
    expect(side.monitors.deadlineMs).toBeUndefined();
    expect(retainedBy(side.monitors, ["LocalProcesses", "Monitors.#up"])).toEqual(
      side === here ? [] : ["IncomingWatches.#watchers"],
    );
  }
  wired.down(here, there);
  expect(here.fired).toEqual([]);
});

test("a node drops a peer's monitors after a timeout if the peer's last messages were lost", () => {
  const { wired, here, there } = setUp();
  const monitor = wired.watch(here, wired.spawn(there));
  wired.flow();
  wired.loses = ({ kind }) => kind === "unwatch" || kind === "watchCheck";
  wired.feed(here, { kind: "unwatch", monitor });
  wired.run(WATCHER_SILENCE_MS - 1);
  expect(there.monitors.gauges().watchesHeld).toBe(1);
  wired.run(1);
  expect(there.monitors.gauges().watchesHeld).toBe(0);
});

test("a node drops a peer's old monitors when that peer rejoins", () => {
  const { wired, here, there } = setUp();
  wired.watch(here, wired.spawn(there));
  wired.flow();
  wired.down(here, there);
  wired.up(here, there);
  wired.feed(there, { kind: "peerRejoined", node: here.id });
  wired.flow();
  expect(there.monitors.gauges().watchesHeld).toBe(0);
});

test("a monitor checksum must match in count, digest and number of exits seen", () => {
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

test("a watcher that missed more exits than are retained must resend its full monitor list", () => {
  const record = new WatcherRecord({ nowMs: () => 0, roundTripMs: () => 0 });
  const serials = Array.from({ length: 2 * MAX_EXITS_IN_FLIGHT + 1 }, (_, index) => index + 1);
  record.recordExits(serials);
  const checkMissing = (count: number) =>
    record.check(count, serials.slice(-count).reduce(addToDigest, 0), serials.length - count).kind;
  expect([MAX_EXITS_IN_FLIGHT, MAX_EXITS_IN_FLIGHT + 1].map(checkMissing)).toEqual(["behind", "different"]);
});

test("only running local processes are reported alive, even right after a lookup", () => {
  const { wired, here, there } = setUp();
  const pid = wired.spawn(here);
  expect([pid, makePid(there.id, 1), pid].map((each) => here.local.isAlive(each))).toEqual([
    true,
    false,
    true,
  ]);
  wired.exit(here, pid);
  expect(here.local.isAlive(pid)).toBe(false);
});

test("requests for a peer's monitor list back off until the list arrives", () => {
  const wired = new Wired(2);
  const [watcher, watched] = [wired.side(0), wired.side(1)];
  wired.loses = ({ kind }) => kind === "watch" || kind === "watchAll";
  wired.watch(watcher, wired.spawn(watched));
  wired.run(20_000);
  expect(watched.monitors.counts.repairs).toBeLessThan(10);
  wired.loses = () => false;
  wired.run(5_000);
  expect(watched.monitors.gauges().watchesHeld).toBe(1);
});

test("a burst of exits in flight to a high-latency watcher causes no monitor resync", () => {
  const record = new WatcherRecord({ nowMs: () => 0, roundTripMs: () => 2_000 });
  const serials = Array.from({ length: 5 * MAX_EXITS_IN_FLIGHT }, (_, index) => index + 1);
  record.recordExits(serials);
  expect(record.check(serials.length, serials.reduce(addToDigest, 0), 0)).toEqual({ kind: "same" });
});
