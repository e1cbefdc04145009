import { setImmediate } from "node:timers/promises";
import type { ClusterNode } from "../../../src/index.ts";
import type { Pair } from "./pair.ts";

/** Fills something with items, uses them, and removes them. */
export interface Scenario {
  readonly name: string;
  /** The full number of items. */
  readonly size: number;
  readonly needsLeases?: true;
  /** Throws if an item is refused or lost. It may call `measureHeap` while all items exist. */
  run(pair: Pair, size: number, measureHeap?: () => void): Promise<void>;
}

const ITEMS_PER_TURN = 1_000;

export function range<T>(length: number, make: (item: number) => T): T[] {
  return Array.from({ length }, (_, item) => make(item));
}

/** Like `range`, but yields to the event loop, so that the benchmark's own loop is not counted as a stall. */
export async function inTurns<T>(
  length: number,
  make: (item: number) => T,
  perTurn = ITEMS_PER_TURN,
): Promise<T[]> {
  const results: T[] = [];
  for (let item = 0; item < length; item += 1) {
    results.push(make(item));
    if (results.length % perTurn === 0) await setImmediate();
  }
  return results;
}

export function gate(): { readonly opened: Promise<void>; open(): void } {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  return { opened, open };
}

/** Waits for the name "lock", and releases it at once. */
export async function takeTurn(node: ClusterNode, kind: "names" | "strictNames"): Promise<void> {
  await using waiter = node.spawn();
  await node[kind].register("lock", waiter, { wait: true });
}
