import { describe, expect, test } from "vitest";
import { makeNodeId, makePid, type Pid, serialOfPid } from "../../../src/kernel/ids.ts";
import { EXITS_PER_MESSAGE, MAX_EXIT_REASONS, SERIALS_PER_MESSAGE } from "../../../src/monitor/limits.ts";
import { LocalProcesses } from "../../../src/monitor/local-processes.ts";
import type { MonitorMessage } from "../../../src/monitor/watches/protocol.ts";
import { normal, type Side, Wired } from "./wired.ts";

function setUp(): { wired: Wired; here: Side; there: Side } {
  const wired = new Wired(2);
  return { wired, here: wired.side(0), there: wired.side(1) };
}

describe("a monitor", () => {
  test("a monitor of a remote process fires once, with the exit reason", () => {
    const { wired, here, there } = setUp();
    const pid = wired.spawn(there);
    const monitor = wired.watch(here, pid);
    wired.flow();
    expect(here.fired).toEqual([]);
    wired.exit(there, pid, { kind: "killed" });
    wired.exit(there, pid, normal);
    wired.flow();
    wired.down(here, there);
    expect(here.fired).toEqual([{ monitor, down: { pid, node: there.id, reason: { kind: "killed" } } }]);
    expect(here.monitors.gauges().monitors).toBe(0);
  });

  test("a monitor of a local process fires synchronously when the process exits", () => {
    const { wired, here } = setUp();
    const pid = wired.spawn(here);
    const monitors = [wired.watch(here, pid), wired.watch(here, pid)];
    wired.exit(here, pid);
    expect(here.fired.map(({ monitor }) => monitor)).toEqual(monitors);
    expect(wired.sent).toEqual([]);
  });

  test("a monitor of a dead process fires at once, with the exit reason if still known", () => {
    const { wired, here, there } = setUp();
    const dead = wired.spawn(there);
    wired.exit(there, dead, { kind: "leaseLost", name: "leader" });
    wired.watch(here, dead);
    wired.watch(there, dead);
    wired.watch(here, makePid(there.id, 99));
    wired.flow();
    expect(here.fired.map(({ down }) => down.reason)).toEqual([
      { kind: "leaseLost", name: "leader" },
      { kind: "noSuchProcess" },
    ]);
    expect(there.fired.map(({ down }) => down.reason)).toEqual([{ kind: "leaseLost", name: "leader" }]);
  });

  test("a monitor of a process on a down or unknown node fires at once", () => {
    const { wired, here, there } = setUp();
    const pid = wired.spawn(there);
    const stranger = makeNodeId("stranger", "1".repeat(17));
    wired.watch(here, makePid(stranger, 1));
    wired.down(here, there, "left");
    wired.watch(here, pid);
    const reasons = here.fired.map(({ down }) => down.reason);
    expect(reasons).toEqual([{ kind: "noSuchProcess" }, { kind: "nodeDown", node: there.id, cause: "left" }]);
  });

  test("a monitor of a pid with an out-of-range serial number fires at once and sends nothing", () => {
    const { wired, here, there } = setUp();
    wired.watch(here, `${there.id}/zzzzzzzzzzz` as Pid);
    expect(here.fired.map(({ down }) => down.reason.kind)).toEqual(["noSuchProcess"]);
    expect(wired.sent).toEqual([]);
  });

  test("a node monitor fires when the node goes down, or at once if it is already down", () => {
    const { wired, here, there } = setUp();
    wired.feed(here, { kind: "watchNode", monitor: 1, node: there.id });
    wired.feed(here, { kind: "watchNode", monitor: 2, node: here.id });
    expect(here.fired).toEqual([]);
    wired.down(here, there, "disconnected");
    wired.feed(here, { kind: "watchNode", monitor: 3, node: there.id });
    const reason = { kind: "nodeDown", node: there.id, cause: "disconnected" };
    expect(here.fired).toEqual([
      { monitor: 1, down: { node: there.id, reason } },
      { monitor: 3, down: { node: there.id, reason } },
    ]);
  });

  test("a process monitor fires when the node goes down, and not again when the process later exits", () => {
    const { wired, here, there } = setUp();
    const pid = wired.spawn(there);
    wired.watch(here, pid);
    wired.flow();
    wired.down(here, there);
    expect(here.fired.map(({ down }) => down.reason.kind)).toEqual(["nodeDown"]);
    wired.up(here, there);
    wired.exit(there, pid);
    wired.flow();
    wired.run(10_000);
    expect(here.fired.length).toBe(1);
  });

  test("a cancelled monitor does not fire, but other monitors of the same process do", () => {
    const { wired, here, there } = setUp();
    const pid = wired.spawn(there);
    const [cancelled, kept] = [wired.watch(here, pid), wired.watch(here, pid)];
    wired.feed(here, { kind: "unwatch", monitor: cancelled });
    wired.flow();
    wired.exit(there, pid);
    wired.flow();
    expect(here.fired.map(({ monitor }) => monitor)).toEqual([kept]);
    expect(wired.sent.filter(({ message }) => message.kind === "unwatch")).toEqual([]);
  });
});

describe("monitors recover from lost messages", () => {
  test("a monitor still fires if its watch message was lost", () => {
    const { wired, here, there } = setUp();
    const pid = wired.spawn(there);
    wired.loses = (message) => message.kind === "watch";
    wired.watch(here, pid);
    wired.exit(there, pid, { kind: "killed" });
    wired.run(1_000);
    expect(here.fired.map(({ down }) => down.reason.kind)).toEqual(["killed"]);
    expect(there.monitors.counts.repairs).toBe(1);
  });

  test("a monitor checksum with the right count but a wrong digest triggers a resync", () => {
    const { wired, here, there } = setUp();
    const [former, next] = [wired.spawn(there), wired.spawn(there)];
    const monitor = wired.watch(here, former);
    wired.flow();
    wired.loses = (message) => message.kind === "watch" || message.kind === "unwatch";
    wired.feed(here, { kind: "unwatch", monitor });
    wired.watch(here, next);
    wired.run(1_000);
    expect(there.monitors.counts.repairs).toBe(1);
    wired.exit(there, next);
    wired.flow();
    expect(here.fired.map(({ down }) => down.pid)).toEqual([next]);
  });

  test("all monitors fire even if some exit messages are lost", () => {
    const { wired, here, there } = setUp();
    const pids = Array.from({ length: 20 }, () => wired.spawn(there));
    for (const pid of pids) wired.watch(here, pid);
    wired.flow();
    for (const [index, pid] of pids.slice(0, 10).entries()) {
      wired.loses = () => index % 2 === 0;
      wired.exit(there, pid);
    }
    wired.loses = () => false;
    wired.flow();
    wired.run(1_000);
    expect(new Set(here.fired.map(({ down }) => down.pid))).toEqual(new Set(pids.slice(0, 10)));
    expect(here.fired.length).toBe(10);
  });

  test("a lost final exit message is resent without a full monitor resync", () => {
    const { wired, here, there } = setUp();
    const pid = wired.spawn(there);
    wired.watch(here, pid);
    wired.watch(here, wired.spawn(there));
    wired.flow();
    wired.loses = (message) => message.kind === "exited";
    wired.exit(there, pid, { kind: "shutdown" });
    wired.loses = () => false;
    wired.run(1_000);
    expect(here.fired.map(({ down }) => down.reason.kind)).toEqual(["shutdown"]);
    expect(there.monitors.counts.repairs).toBe(0);
  });

  test("remote monitors are removed even if all unwatch messages are lost", () => {
    const { wired, here, there } = setUp();
    const monitors = [wired.watch(here, wired.spawn(there)), wired.watch(here, wired.spawn(there))];
    wired.flow();
    expect(there.monitors.gauges().watchesHeld).toBe(2);
    wired.loses = (message) => message.kind === "unwatch";
    for (const monitor of monitors) wired.feed(here, { kind: "unwatch", monitor });
    wired.loses = () => false;
    wired.run(1_000);
    expect(there.monitors.gauges().watchesHeld).toBe(0);
    wired.run(5_000);
    expect(here.monitors.deadlineMs).toBeUndefined();
  });

  test("monitors are restored on a peer that had declared this node down", () => {
    const { wired, here, there } = setUp();
    const pids = [wired.spawn(there), wired.spawn(there)] as const;
    for (const pid of pids) wired.watch(here, pid);
    wired.flow();
    wired.down(there, here);
    expect(there.monitors.gauges().watchesHeld).toBe(0);
    wired.exit(there, pids[0]);
    wired.up(there, here);
    wired.feed(here, { kind: "peerRejoined", node: there.id });
    wired.flow();
    expect(here.fired.map(({ down }) => down.pid)).toEqual([pids[0]]);
    wired.exit(there, pids[1]);
    wired.flow();
    expect(here.fired.length).toBe(2);
  });

  test("exits missed during a disconnect are reported when either node reconnects", () => {
    for (const which of [0, 1]) {
      const { wired, here, there } = setUp();
      const pid = wired.spawn(there);
      wired.watch(here, pid);
      wired.flow();
      wired.loses = () => true;
      wired.exit(there, pid, { kind: "killed" });
      wired.loses = () => false;
      wired.feed(wired.side(which), { kind: "busConnected" });
      wired.flow();
      expect(here.fired.map(({ down }) => down.reason.kind)).toEqual(["killed"]);
    }
  });

  test("a long monitor list is resent if one of its parts is lost", () => {
    const { wired, here, there } = setUp();
    const pids = Array.from({ length: SERIALS_PER_MESSAGE * 2 + 5 }, () => wired.spawn(there));
    wired.loses = (message) => message.kind === "watch";
    for (const pid of pids) wired.watch(here, pid);
    let lost = 0;
    wired.loses = (message) => {
      if (message.kind !== "watchAll" || message.index !== 1 || lost > 0) return false;
      lost += 1;
      return true;
    };
    wired.run(1_000);
    expect(there.monitors.gauges().watchesHeld).toBe(0);
    wired.run(1_000);
    expect(there.monitors.gauges().watchesHeld).toBe(pids.length);
    expect(lost).toBe(1);
  });
});

test("exit messages in flight cause no monitor checksum mismatch", () => {
  const { wired, here, there } = setUp();
  const pids = Array.from({ length: 100 }, () => wired.spawn(there));
  for (const pid of pids) wired.watch(here, pid);
  wired.flow();
  for (const [index, pid] of pids.slice(0, 60).entries()) {
    wired.exit(there, pid);
    if (index % 20 === 10) {
      wired.nowMs += 1_000;
      // The watcher sends its checksum before it has read the exit messages in flight.
      wired.feed(here, { kind: "tick" });
    }
  }
  wired.flow();
  expect(here.fired.length).toBe(60);
  expect(there.monitors.counts.repairs).toBe(0);
});

test("one monitor resync is enough, regardless of exits reported earlier", () => {
  const { wired, here, there } = setUp();
  const pids = Array.from({ length: 10 }, () => wired.spawn(there));
  for (const pid of pids) wired.watch(here, pid);
  wired.flow();
  for (const pid of pids.slice(0, 5)) wired.exit(there, pid);
  wired.flow();
  wired.loses = (message) => message.kind === "watch";
  const pid = wired.spawn(there);
  wired.watch(here, pid);
  wired.loses = () => false;
  wired.run(1_000);
  expect(there.monitors.counts.repairs).toBe(1);
  wired.run(10_000);
  expect(there.monitors.counts.repairs).toBe(1);

  // After a rejoin, the watched node restarts its count of exits.
  wired.down(there, here);
  wired.up(there, here);
  wired.feed(here, { kind: "peerRejoined", node: there.id });
  wired.flow();
  wired.run(10_000);
  expect(there.monitors.counts.repairs).toBe(1);
  wired.exit(there, pid);
  wired.flow();
  expect(here.fired.length).toBe(6);
});

test("cancelling a monitor while its process exits causes no checksum mismatch", () => {
  const { wired, here, there } = setUp();
  const [ended, lives] = [wired.spawn(there), wired.spawn(there)];
  const monitor = wired.watch(here, ended);
  wired.watch(here, lives);
  wired.flow();
  // The exit and unwatch messages cross, and a checksum follows. Then the exited process is watched again.
  wired.exit(there, ended);
  wired.feed(here, { kind: "unwatch", monitor });
  wired.nowMs += 1_000;
  wired.feed(here, { kind: "tick" });
  wired.watch(here, ended);
  wired.nowMs += 1_000;
  wired.feed(here, { kind: "tick" });
  wired.flow();
  wired.run(5_000);
  expect(here.fired).toHaveLength(1);
  expect(there.monitors.counts.repairs).toBe(0);
  expect(there.monitors.gauges().watchesHeld).toBe(1);
});

test("monitors never resync when no message is lost", () => {
  const { wired, here, there } = setUp();
  for (let turn = 0; turn < 20; turn += 1) {
    const pids = [wired.spawn(there), wired.spawn(there), wired.spawn(there)] as const;
    const monitors = pids.map((pid) => wired.watch(here, pid));
    wired.flow();
    wired.exit(there, pids[0]);
    wired.flow();
    wired.feed(here, { kind: "unwatch", monitor: monitors[1] ?? 0 });
    wired.run(700);
  }
  expect(there.monitors.counts.repairs).toBe(0);
  expect(here.monitors.counts.checks).toBeGreaterThan(10);
  expect(there.monitors.gauges().watchesHeld).toBe(20);
});

test("a new monitor long after the previous one ended causes no resync", () => {
  const { wired, here, there } = setUp();
  for (let turn = 0; turn < 3; turn += 1) {
    const pid = wired.spawn(there);
    wired.watch(here, pid);
    wired.flow();
    wired.exit(there, pid);
    wired.run(20_000);
  }
  expect(here.fired).toHaveLength(3);
  wired.watch(here, wired.spawn(there));
  wired.run(5_000);
  expect(there.monitors.counts.repairs).toBe(0);
});

test("one monitor checksum per interval goes to each watched node, and none to others", () => {
  const wired = new Wired(4);
  const [here, there, other] = [wired.side(0), wired.side(1), wired.side(2)];
  for (let count = 0; count < 50; count += 1) wired.watch(here, wired.spawn(there));
  wired.watch(here, wired.spawn(other));
  wired.flow();
  wired.sent = [];
  wired.run(5_000);
  const checks = wired.sent.filter(({ message }) => message.kind === "watchCheck");
  expect(checks.length).toBe(10);
  expect(wired.sent.length).toBe(10);
});

test("many process exits are reported in messages of bounded size", () => {
  const { wired, here, there } = setUp();
  const pids = Array.from({ length: SERIALS_PER_MESSAGE }, (_, index) => makePid(there.id, index + 1));
  wired.loses = (message) => message.kind === "watch";
  for (const pid of pids) wired.watch(here, pid);
  wired.feed(here, { kind: "busConnected" });
  wired.flow();
  const ends = wired.sent.flatMap(({ message }) => (message.kind === "exited" ? [message.ends.length] : []));
  expect(Math.max(...ends)).toBeLessThanOrEqual(EXITS_PER_MESSAGE);
  expect(here.fired.length).toBe(SERIALS_PER_MESSAGE);
});

test("a node frees remote monitors when the process exits or the watcher goes down", () => {
  const { wired, here, there } = setUp();
  const pids = [wired.spawn(there), wired.spawn(there), wired.spawn(there)] as const;
  for (const pid of pids) wired.watch(here, pid);
  wired.flow();
  wired.exit(there, pids[0]);
  expect(there.monitors.gauges().watchesHeld).toBe(2);
  wired.down(there, here);
  expect(there.monitors.gauges().watchesHeld).toBe(0);
});

test("a node ignores monitor requests from a peer that is not up", () => {
  const { wired, here, there } = setUp();
  const pid = wired.spawn(there);
  wired.down(there, here);
  const message: MonitorMessage = { kind: "watch", serials: [serialOfPid(pid)] };
  wired.feed(there, { kind: "message", from: here.id, message });
  expect(there.monitors.gauges().watchesHeld).toBe(0);
});

test("a node keeps the exit reasons of its last 10,000 processes", () => {
  const local = new LocalProcesses(makeNodeId("n", "0".repeat(17)));
  const pidOf = (serial: number): Pid => makePid(makeNodeId("n", "0".repeat(17)), serial);
  for (let serial = 1; serial <= MAX_EXIT_REASONS + 1; serial += 1) {
    local.spawned(pidOf(serial));
    expect(local.exited(pidOf(serial), { kind: "killed" })).toBe(true);
    expect(local.exited(pidOf(serial), normal)).toBe(false);
  }
  expect(local.reasonOf(1)).toEqual({ kind: "noSuchProcess" });
  expect(local.reasonOf(2)).toEqual({ kind: "killed" });
  expect(local.alive.size).toBe(0);
});
