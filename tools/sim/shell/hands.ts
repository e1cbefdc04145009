import { nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { RunRecord } from "./record.ts";

interface Handling {
  /** How many messages the process may handle at once. */
  readonly most: number;
  atWork: number;
  /** Since when the process has had capacity for another message. */
  freeSinceMs: number;
}

/** Time for a new node to discover its peers. */
const MEETING_MS = 2_000;
const HEALING_MS = 8_000;

/** Checks that each process runs at most `concurrency` handlers, and that no message waits while a handler slot is free. */
export class Hands {
  readonly #record: RunRecord;
  readonly #all = new Map<Pid, Handling>();

  constructor(record: RunRecord) {
    this.#record = record;
  }

  /** Records a new process and its concurrency limit. */
  hire(pid: Pid, most: number): void {
    this.#all.set(pid, { most, atWork: 0, freeSinceMs: this.#record.world.nowMs });
  }

  /** The number of handlers that the process is running. */
  atWork(pid: Pid): number {
    return this.#all.get(pid)?.atWork ?? 0;
  }

  mostOf(pid: Pid): number {
    return this.#all.get(pid)?.most ?? 1;
  }

  begin(pid: Pid): void {
    const handling = this.#all.get(pid);
    if (handling === undefined) return;
    handling.atWork += 1;
    const { atWork, most } = handling;
    if (atWork > most)
      this.#record.fail("no more handlers at once than `concurrency`", `${atWork} of ${pid}, not ${most}`);
    if (atWork > 1) this.#record.mark("a process takes two messages at once");
    if (atWork > 2) this.#record.mark("a process takes three messages at once");
  }

  end(pid: Pid): void {
    const handling = this.#all.get(pid);
    if (handling === undefined) return;
    if (handling.atWork >= handling.most) handling.freeSinceMs = this.#record.world.nowMs;
    handling.atWork -= 1;
  }

  /** Checks that a message was delayed only by the network and by waiting for a free handler slot. */
  checkPrompt(pid: Pid, what: string, from: NodeInstance, sentAtMs: number): void {
    const record = this.#record;
    const to = record.members.get(nodeOfPid(pid));
    const handling = this.#all.get(pid);
    if (to === undefined || handling === undefined) return;
    const { plan, world } = record;
    const wayMs = from === to ? 2 * plan.turnMs[1] + 1 : record.wayMs;
    if (world.nowMs <= Math.max(sentAtMs, handling.freeSinceMs) + wayMs) return;
    // Messages may be late while two nodes are still discovering each other.
    if (sentAtMs < Math.max(from.startedAtMs, to.startedAtMs) + MEETING_MS) return;
    const sinceMs = from === to ? sentAtMs : sentAtMs - HEALING_MS;
    if (record.wasDisturbed(sinceMs, world.nowMs, [from.name, to.name])) return;
    record.fail(
      "where there is room for a message it does not wait",
      `${what} of ${sentAtMs.toFixed(1)} ms, for ${pid}, which had room from ${handling.freeSinceMs.toFixed(1)} ms on`,
    );
  }
}
