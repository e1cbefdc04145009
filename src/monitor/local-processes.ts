import type { ExitReason } from "../kernel/exit-reason.ts";
import { forgetOldest } from "../kernel/forget-oldest.ts";
import { livesOn, type NodeId, nodeOfPid, type Pid, serialOfPid } from "../kernel/ids.ts";
import { EXIT_REASONS_KEPT } from "./limits.ts";

/** The processes of this node, by serial: which are alive, and why the latest that are not ended. */
export class LocalProcesses {
  readonly #self: NodeId;
  readonly #alive = new Set<number>();
  /** By serial. */
  readonly alive: ReadonlySet<number> = this.#alive;
  readonly #ended = new Map<number, ExitReason>();
  /** Each step of a registration asks about its process, and a pid takes long to read. */
  #lastAlive: Pid | undefined;

  constructor(self: NodeId) {
    this.#self = self;
  }

  isAlive(pid: Pid): boolean {
    if (pid === this.#lastAlive) return true;
    if (!livesOn(pid, this.#self) || !this.#alive.has(serialOfPid(pid))) return false;
    this.#lastAlive = pid;
    return true;
  }

  spawned(pid: Pid): void {
    if (nodeOfPid(pid) === this.#self) this.#alive.add(serialOfPid(pid));
  }

  /** False when it was not alive: it ends once. */
  exited(pid: Pid, reason: ExitReason): boolean {
    const serial = serialOfPid(pid);
    if (nodeOfPid(pid) !== this.#self || !this.#alive.delete(serial)) return false;
    this.#lastAlive = undefined;
    this.#ended.set(serial, reason);
    forgetOldest(this.#ended, EXIT_REASONS_KEPT);
    return true;
  }

  /** Why a process that is not alive ended: `noSuchProcess` when it never was, or ended too long ago. */
  reasonOf(serial: number): ExitReason {
    return this.#ended.get(serial) ?? { kind: "noSuchProcess" };
  }
}
