import { evictOldest } from "../kernel/collections/evict-oldest.ts";
import { HashTable } from "../kernel/collections/hash-table.ts";
import type { ExitReason } from "../kernel/exit-reason.ts";
import { isPidOnNode, type NodeId, type Pid, serialOfPid } from "../kernel/ids.ts";
import { MAX_EXIT_REASONS } from "./limits.ts";

/** Tracks this node's live processes, and the exit reasons of recently ended ones, by serial. */
export class LocalProcesses {
  readonly #self: NodeId;
  readonly #alive = new HashTable<number, true>();
  /** Serials of the live processes. */
  readonly alive: Pick<ReadonlySet<number>, "has" | "size"> = this.#alive;
  readonly #ended = new Map<number, ExitReason>();
  /** Caches the last pid found alive. Every step of a registration checks its pid, and parsing a pid is slow. */
  #lastAlive: Pid | undefined;

  constructor(self: NodeId) {
    this.#self = self;
  }

  isAlive(pid: Pid): boolean {
    if (pid === this.#lastAlive) return true;
    if (!isPidOnNode(pid, this.#self) || !this.#alive.has(serialOfPid(pid))) return false;
    this.#lastAlive = pid;
    return true;
  }

  spawned(pid: Pid): void {
    if (!isPidOnNode(pid, this.#self)) return;
    this.#alive.set(serialOfPid(pid), true);
    this.#lastAlive = pid;
  }

  /** Records an exit. Returns false if the process was not alive. */
  exited(pid: Pid, reason: ExitReason): boolean {
    const serial = serialOfPid(pid);
    if (!isPidOnNode(pid, this.#self) || !this.#alive.delete(serial)) return false;
    this.#lastAlive = undefined;
    this.#ended.set(serial, reason);
    evictOldest(this.#ended, MAX_EXIT_REASONS);
    return true;
  }

  /** Returns a dead process's exit reason, or `noSuchProcess` if it never existed or ended too long ago. */
  reasonOf(serial: number): ExitReason {
    return this.#ended.get(serial) ?? { kind: "noSuchProcess" };
  }
}
