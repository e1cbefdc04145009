import type { Key } from "../../../src/features/objects/store.ts";

interface WaitForEdge {
  readonly caller: string;
  readonly callee: string;
  readonly waitingSinceMs: number;
}

/**
 * A wait-for graph of calls between objects, to detect call cycles independently. Each object calls one other at a
 * time.
 */
export class WaitForGraph {
  readonly #waitEdges = new Set<WaitForEdge>();

  /** Records that one object waits for another. Call `end` on the result when the call settles. */
  recordWait(caller: Key, callee: Key, waitingSinceMs: number): { readonly wait: WaitForEdge; end(): void } {
    const wait = { caller: String(caller), callee: String(callee), waitingSinceMs };
    this.#waitEdges.add(wait);
    return { wait, end: () => void this.#waitEdges.delete(wait) };
  }

  /** Returns the cycle that this call is part of, or undefined if the call has ended or is in no cycle. */
  findCycleContaining(wait: WaitForEdge): readonly WaitForEdge[] | undefined {
    const cycle: WaitForEdge[] = [];
    let next: WaitForEdge | undefined = this.#waitEdges.has(wait) ? wait : undefined;
    while (next !== undefined && !cycle.includes(next)) {
      cycle.push(next);
      const { callee }: WaitForEdge = next;
      next = [...this.#waitEdges].find(({ caller }) => caller === callee);
    }
    return next === wait ? cycle : undefined;
  }
}
