import type { ExitReason, NodeDownCause } from "../../../src/kernel/exit-reason.ts";
import { makeNodeId, makePid, type NodeId, type Pid } from "../../../src/kernel/ids.ts";
import { LocalProcesses } from "../../../src/monitor/local-processes.ts";
import type { Down } from "../../../src/monitor/types.ts";
import { type MonitorInput, Monitors } from "../../../src/monitor/watches/machine.ts";
import type { MonitorMessage } from "../../../src/monitor/watches/protocol.ts";

export const normal: ExitReason = { kind: "normal" };

export class MonitorNode {
  readonly local: LocalProcesses;
  readonly monitors: Monitors;
  readonly fired: { monitor: number; down: Down }[] = [];
  readonly up = new Set<NodeId>();
  serials = 0;

  constructor(readonly id: NodeId) {
    this.local = new LocalProcesses(id);
    this.monitors = new Monitors({ self: id, local: this.local, heartbeatMs: 1_000, roundTripMs: () => 0 });
  }
}

/**
 * Nodes that run only monitors, on FIFO links that can lose messages. The test decides which peers each node sees as
 * up.
 */
export class MonitorNetwork {
  readonly nodes: MonitorNode[];
  nowMs = 0;
  loses: (message: MonitorMessage) => boolean = () => false;
  sent: { from: NodeId; to: NodeId; message: MonitorMessage }[] = [];
  #queue: { from: NodeId; to: NodeId; message: MonitorMessage }[] = [];
  #monitors = 0;

  constructor(count: number) {
    this.nodes = Array.from(
      { length: count },
      (_, index) => new MonitorNode(makeNodeId(`n${index}`, "0".repeat(17))),
    );
    for (const side of this.nodes) {
      for (const other of this.nodes) if (other !== side) this.up(side, other);
    }
  }

  side(index: number): MonitorNode {
    const side = this.nodes[index];
    if (side === undefined) throw new Error(`no node ${index}`);
    return side;
  }

  feed(side: MonitorNode, input: MonitorInput): void {
    for (const effect of side.monitors.step(input, { monotonicMs: this.nowMs, wallMs: 0 })) {
      if (effect.kind === "down") {
        side.fired.push({ monitor: effect.monitor, down: effect.down });
        continue;
      }
      const frame = { from: side.id, to: effect.to, message: effect.message };
      this.sent.push(frame);
      if (!this.loses(effect.message)) this.#queue.push(frame);
    }
  }

  up(on: MonitorNode, peer: MonitorNode): void {
    on.up.add(peer.id);
    this.feed(on, { kind: "peerUp", node: peer.id });
  }

  down(on: MonitorNode, peer: MonitorNode, cause: NodeDownCause = "silent"): void {
    on.up.delete(peer.id);
    this.feed(on, { kind: "peerDown", node: peer.id, cause });
  }

  /** Delivers the messages in flight: all of them, or the first `most`. */
  deliver(most = Number.POSITIVE_INFINITY): void {
    for (let count = 0; count < most; count += 1) {
      const frame = this.#queue.shift();
      if (frame === undefined) return;
      const to = this.nodes.find((side) => side.id === frame.to);
      if (to?.up.has(frame.from))
        this.feed(to, { kind: "message", from: frame.from, message: frame.message });
    }
  }

  run(ms: number): void {
    for (const endMs = this.nowMs + ms; ; ) {
      const nextMs = Math.min(
        ...this.nodes.map((side) => side.monitors.deadlineMs ?? Number.POSITIVE_INFINITY),
      );
      if (nextMs > endMs) {
        this.nowMs = endMs;
        return;
      }
      this.nowMs = nextMs;
      for (const side of this.nodes) this.feed(side, { kind: "tick" });
      this.deliver();
    }
  }

  spawn(side: MonitorNode): Pid {
    side.serials += 1;
    const pid = makePid(side.id, side.serials);
    this.feed(side, { kind: "spawned", pid });
    return pid;
  }

  exit(side: MonitorNode, pid: Pid, reason = normal): void {
    this.feed(side, { kind: "exited", pid, reason });
  }

  watch(side: MonitorNode, pid: Pid): number {
    this.#monitors += 1;
    this.feed(side, { kind: "monitor", monitor: this.#monitors, pid });
    return this.#monitors;
  }
}
