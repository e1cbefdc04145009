import { describe, expect, test } from "vitest";
import { makeNodeId, makePid, type Pid, serialOfPid } from "../../../src/kernel/ids.ts";
import { EXITS_PER_MESSAGE, MAX_EXIT_REASONS, SERIALS_PER_MESSAGE } from "../../../src/monitor/limits.ts";
import { LocalProcesses } from "../../../src/monitor/local-processes.ts";
import type { MonitorMessage } from "../../../src/monitor/watches/protocol.ts";
import { MonitorNetwork, type MonitorNode, normal } from "./monitor-network.ts";

function setUp(): { network: MonitorNetwork; here: MonitorNode; there: MonitorNode } {
  const network = new MonitorNetwork(2);
  return { network, here: network.side(0), there: network.side(1) };
}

describe("a monitor", () => {
  test("a monitor of a remote process fires once, with the exit reason", () => {
    const { network, here, there } = setUp();
    const pid = network.spawn(there);
    const monitor = network.watch(here, pid);
    network.deliver();
    expect(here.fired).toEqual([]);
    network.exit(there, pid, { kind: "killed" });
    network.exit(there, pid, normal);
    network.deliver();
    network.down(here, there);
    expect(here.fired).toEqual([{ monitor, down: { pid, node: there.id, reason: { kind: "killed" } } }]);
    expect(here.monitors.gauges().monitors).toBe(0);
  });

  test("a monitor of a local process fires synchronously when the process exits", () => {
    const { network, here } = setUp();
    const pid = network.spawn(here);
    const monitors = [network.watch(here, pid), network.watch(here, pid)];
    network.exit(here, pid);
    expect(here.fired.map(({ monitor }) => monitor)).toEqual(monitors);
    expect(network.sent).toEqual([]);
  });

  test("a monitor of a dead process fires at once, with the exit reason if still known", () => {
    const { network, here, there } = setUp();
    const dead = network.spawn(there);
    network.exit(there, dead, { kind: "leaseLost", name: "leader" });
    network.watch(here, dead);
    network.watch(there, dead);
    network.watch(here, makePid(there.id, 99));
    network.deliver();
    expect(here.fired.map(({ down }) => down.reason)).toEqual([
      { kind: "leaseLost", name: "leader" },
      { kind: "noSuchProcess" },
    ]);
    expect(there.fired.map(({ down }) => down.reason)).toEqual([{ kind: "leaseLost", name: "leader" }]);
  });

  test("a monitor of a process on a down or unknown node fires at once", () => {
    const { network, here, there } = setUp();
    const pid = network.spawn(there);
    const stranger = makeNodeId("stranger", "1".repeat(17));
    network.watch(here, makePid(stranger, 1));
    network.down(here, there, "left");
    network.watch(here, pid);
    const reasons = here.fired.map(({ down }) => down.reason);
    expect(reasons).toEqual([{ kind: "noSuchProcess" }, { kind: "nodeDown", node: there.id, cause: "left" }]);
  });

  test("a monitor of a process id that cannot exist fires at once", () => {
    const { network, here, there } = setUp();
    network.watch(here, `${there.id}/zzzzzzzzzzz` as Pid);
    expect(here.fired.map(({ down }) => down.reason.kind)).toEqual(["noSuchProcess"]);
    expect(network.sent).toEqual([]);
  });

  test("a node monitor fires when the node goes down, or at once if it is already down", () => {
    const { network, here, there } = setUp();
    network.feed(here, { kind: "monitorNode", monitor: 1, node: there.id });
    network.feed(here, { kind: "monitorNode", monitor: 2, node: here.id });
    expect(here.fired).toEqual([]);
    network.down(here, there, "disconnected");
    network.feed(here, { kind: "monitorNode", monitor: 3, node: there.id });
    const reason = { kind: "nodeDown", node: there.id, cause: "disconnected" };
    expect(here.fired).toEqual([
      { monitor: 1, down: { node: there.id, reason } },
      { monitor: 3, down: { node: there.id, reason } },
    ]);
  });

  test("a process monitor fires when the node goes down, and not again when the process later exits", () => {
    const { network, here, there } = setUp();
    const pid = network.spawn(there);
    network.watch(here, pid);
    network.deliver();
    network.down(here, there);
    expect(here.fired.map(({ down }) => down.reason.kind)).toEqual(["nodeDown"]);
    network.up(here, there);
    network.exit(there, pid);
    network.deliver();
    network.run(10_000);
    expect(here.fired.length).toBe(1);
  });

  test("a cancelled monitor does not fire, but other monitors of the same process do", () => {
    const { network, here, there } = setUp();
    const pid = network.spawn(there);
    const [cancelled, kept] = [network.watch(here, pid), network.watch(here, pid)];
    network.feed(here, { kind: "demonitor", monitor: cancelled });
    network.deliver();
    network.exit(there, pid);
    network.deliver();
    expect(here.fired.map(({ monitor }) => monitor)).toEqual([kept]);
    expect(network.sent.filter(({ message }) => message.kind === "unwatch")).toEqual([]);
  });
});

describe("monitors recover from lost messages", () => {
  test("a monitor still fires if the message that set it up was lost", () => {
    const { network, here, there } = setUp();
    const pid = network.spawn(there);
    network.loses = (message) => message.kind === "watch";
    network.watch(here, pid);
    network.exit(there, pid, { kind: "killed" });
    network.run(1_000);
    expect(here.fired.map(({ down }) => down.reason.kind)).toEqual(["killed"]);
    expect(there.monitors.counts.repairs).toBe(1);
  });

  test("two nodes resync their process monitors if they list equally many, but different ones", () => {
    const { network, here, there } = setUp();
    const [former, next] = [network.spawn(there), network.spawn(there)];
    const monitor = network.watch(here, former);
    network.deliver();
    network.loses = (message) => message.kind === "watch" || message.kind === "unwatch";
    network.feed(here, { kind: "demonitor", monitor });
    network.watch(here, next);
    network.run(1_000);
    expect(there.monitors.counts.repairs).toBe(1);
    network.exit(there, next);
    network.deliver();
    expect(here.fired.map(({ down }) => down.pid)).toEqual([next]);
  });

  test("all process monitors fire even if some exit notifications are lost", () => {
    const { network, here, there } = setUp();
    const pids = Array.from({ length: 20 }, () => network.spawn(there));
    for (const pid of pids) network.watch(here, pid);
    network.deliver();
    for (const [index, pid] of pids.slice(0, 10).entries()) {
      network.loses = () => index % 2 === 0;
      network.exit(there, pid);
    }
    network.loses = () => false;
    network.deliver();
    network.run(1_000);
    expect(new Set(here.fired.map(({ down }) => down.pid))).toEqual(new Set(pids.slice(0, 10)));
    expect(here.fired.length).toBe(10);
  });

  test("a single lost exit notification is resent without resyncing all process monitors", () => {
    const { network, here, there } = setUp();
    const pid = network.spawn(there);
    network.watch(here, pid);
    network.watch(here, network.spawn(there));
    network.deliver();
    network.loses = (message) => message.kind === "exited";
    network.exit(there, pid, { kind: "shutdown" });
    network.loses = () => false;
    network.run(1_000);
    expect(here.fired.map(({ down }) => down.reason.kind)).toEqual(["shutdown"]);
    expect(there.monitors.counts.repairs).toBe(0);
  });

  test("cancelled monitors are removed from the remote node even if all cancellation messages are lost", () => {
    const { network, here, there } = setUp();
    const monitors = [network.watch(here, network.spawn(there)), network.watch(here, network.spawn(there))];
    network.deliver();
    expect(there.monitors.gauges().watchesHeld).toBe(2);
    network.loses = (message) => message.kind === "unwatch";
    for (const monitor of monitors) network.feed(here, { kind: "demonitor", monitor });
    network.loses = () => false;
    network.run(1_000);
    expect(there.monitors.gauges().watchesHeld).toBe(0);
    network.run(5_000);
    expect(here.monitors.deadlineMs).toBeUndefined();
  });

  test("monitors are restored on a peer that had declared this node down", () => {
    const { network, here, there } = setUp();
    const pids = [network.spawn(there), network.spawn(there)] as const;
    for (const pid of pids) network.watch(here, pid);
    network.deliver();
    network.down(there, here);
    expect(there.monitors.gauges().watchesHeld).toBe(0);
    network.exit(there, pids[0]);
    network.up(there, here);
    network.feed(here, { kind: "peerRejoined", node: there.id });
    network.deliver();
    expect(here.fired.map(({ down }) => down.pid)).toEqual([pids[0]]);
    network.exit(there, pids[1]);
    network.deliver();
    expect(here.fired.length).toBe(2);
  });

  test("exits missed during a disconnect are reported when either node reconnects", () => {
    for (const which of [0, 1]) {
      const { network, here, there } = setUp();
      const pid = network.spawn(there);
      network.watch(here, pid);
      network.deliver();
      network.loses = () => true;
      network.exit(there, pid, { kind: "killed" });
      network.loses = () => false;
      network.feed(network.side(which), { kind: "busConnected" });
      network.deliver();
      expect(here.fired.map(({ down }) => down.reason.kind)).toEqual(["killed"]);
    }
  });

  test("a multi-part resync of process monitors is repeated if one part is lost", () => {
    const { network, here, there } = setUp();
    const pids = Array.from({ length: SERIALS_PER_MESSAGE * 2 + 5 }, () => network.spawn(there));
    network.loses = (message) => message.kind === "watch";
    for (const pid of pids) network.watch(here, pid);
    let lost = 0;
    network.loses = (message) => {
      if (message.kind !== "watchAll" || message.index !== 1 || lost > 0) return false;
      lost += 1;
      return true;
    };
    network.run(1_000);
    expect(there.monitors.gauges().watchesHeld).toBe(0);
    network.run(1_000);
    expect(there.monitors.gauges().watchesHeld).toBe(pids.length);
    expect(lost).toBe(1);
  });
});

test("exit notifications still in flight trigger no resync of process monitors", () => {
  const { network, here, there } = setUp();
  const pids = Array.from({ length: 100 }, () => network.spawn(there));
  for (const pid of pids) network.watch(here, pid);
  network.deliver();
  for (const [index, pid] of pids.slice(0, 60).entries()) {
    network.exit(there, pid);
    if (index % 20 === 10) {
      network.nowMs += 1_000;
      // The watcher sends its checksum before it has read the exit messages in flight.
      network.feed(here, { kind: "tick" });
    }
  }
  network.deliver();
  expect(here.fired.length).toBe(60);
  expect(there.monitors.counts.repairs).toBe(0);
});

test("process monitors are resynced only once after a mismatch between two nodes", () => {
  const { network, here, there } = setUp();
  const pids = Array.from({ length: 10 }, () => network.spawn(there));
  for (const pid of pids) network.watch(here, pid);
  network.deliver();
  for (const pid of pids.slice(0, 5)) network.exit(there, pid);
  network.deliver();
  network.loses = (message) => message.kind === "watch";
  const pid = network.spawn(there);
  network.watch(here, pid);
  network.loses = () => false;
  network.run(1_000);
  expect(there.monitors.counts.repairs).toBe(1);
  network.run(10_000);
  expect(there.monitors.counts.repairs).toBe(1);

  // After a rejoin, the watched node restarts its count of exits.
  network.down(there, here);
  network.up(there, here);
  network.feed(here, { kind: "peerRejoined", node: there.id });
  network.deliver();
  network.run(10_000);
  expect(there.monitors.counts.repairs).toBe(1);
  network.exit(there, pid);
  network.deliver();
  expect(here.fired.length).toBe(6);
});

test("cancelling a monitor while its process exits triggers no resync of monitors", () => {
  const { network, here, there } = setUp();
  const [ended, lives] = [network.spawn(there), network.spawn(there)];
  const monitor = network.watch(here, ended);
  network.watch(here, lives);
  network.deliver();
  // The exit and unwatch messages cross, and a checksum follows. Then the exited process is watched again.
  network.exit(there, ended);
  network.feed(here, { kind: "demonitor", monitor });
  network.nowMs += 1_000;
  network.feed(here, { kind: "tick" });
  network.watch(here, ended);
  network.nowMs += 1_000;
  network.feed(here, { kind: "tick" });
  network.deliver();
  network.run(5_000);
  expect(here.fired).toHaveLength(1);
  expect(there.monitors.counts.repairs).toBe(0);
  expect(there.monitors.gauges().watchesHeld).toBe(1);
});

test("process monitors are never resynced between nodes when no message is lost", () => {
  const { network, here, there } = setUp();
  for (let turn = 0; turn < 20; turn += 1) {
    const pids = [network.spawn(there), network.spawn(there), network.spawn(there)] as const;
    const monitors = pids.map((pid) => network.watch(here, pid));
    network.deliver();
    network.exit(there, pids[0]);
    network.deliver();
    network.feed(here, { kind: "demonitor", monitor: monitors[1] ?? 0 });
    network.run(700);
  }
  expect(there.monitors.counts.repairs).toBe(0);
  expect(here.monitors.counts.checks).toBeGreaterThan(10);
  expect(there.monitors.gauges().watchesHeld).toBe(20);
});

test("a new process monitor after a long idle period triggers no resync", () => {
  const { network, here, there } = setUp();
  for (let turn = 0; turn < 3; turn += 1) {
    const pid = network.spawn(there);
    network.watch(here, pid);
    network.deliver();
    network.exit(there, pid);
    network.run(20_000);
  }
  expect(here.fired).toHaveLength(3);
  network.watch(here, network.spawn(there));
  network.run(5_000);
  expect(there.monitors.counts.repairs).toBe(0);
});

test("a node sends a periodic checksum of its monitors only to the nodes that it monitors", () => {
  const network = new MonitorNetwork(4);
  const [here, there, other] = [network.side(0), network.side(1), network.side(2)];
  for (let count = 0; count < 50; count += 1) network.watch(here, network.spawn(there));
  network.watch(here, network.spawn(other));
  network.deliver();
  network.sent = [];
  network.run(5_000);
  const checks = network.sent.filter(({ message }) => message.kind === "watchCheck");
  expect(checks.length).toBe(10);
  expect(network.sent.length).toBe(10);
});

test("many process exits are reported in messages of bounded size", () => {
  const { network, here, there } = setUp();
  const pids = Array.from({ length: SERIALS_PER_MESSAGE }, (_, index) => makePid(there.id, index + 1));
  network.loses = (message) => message.kind === "watch";
  for (const pid of pids) network.watch(here, pid);
  network.feed(here, { kind: "busConnected" });
  network.deliver();
  const ends = network.sent.flatMap(({ message }) =>
    message.kind === "exited" ? [message.ends.length] : [],
  );
  expect(Math.max(...ends)).toBeLessThanOrEqual(EXITS_PER_MESSAGE);
  expect(here.fired.length).toBe(SERIALS_PER_MESSAGE);
});

test("a node frees a peer's process monitors when the monitored process exits or that peer goes down", () => {
  const { network, here, there } = setUp();
  const pids = [network.spawn(there), network.spawn(there), network.spawn(there)] as const;
  for (const pid of pids) network.watch(here, pid);
  network.deliver();
  network.exit(there, pids[0]);
  expect(there.monitors.gauges().watchesHeld).toBe(2);
  network.down(there, here);
  expect(there.monitors.gauges().watchesHeld).toBe(0);
});

test("a node ignores monitor requests from a peer that is not up", () => {
  const { network, here, there } = setUp();
  const pid = network.spawn(there);
  network.down(there, here);
  const message: MonitorMessage = { kind: "watch", serials: [serialOfPid(pid)] };
  network.feed(there, { kind: "message", from: here.id, message });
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
