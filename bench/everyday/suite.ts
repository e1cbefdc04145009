import type { Stage } from "./stage.ts";

/** Does the operation once, and returns whether its result was right. `item` counts the calls. */
export type Operation = (item: number) => boolean | Promise<boolean>;

export interface Row {
  readonly name: string;
  readonly ours: Operation;
  /** What the baseline does, in a few words. */
  readonly beside: string;
  readonly baseline: Operation;
  /** The baseline runs without churn. */
  readonly isBaselineQuiet?: boolean;
}

/** Rows that share their set-up. Each size runs in a process of its own. */
export interface Suite {
  readonly name: string;
  /** What a size counts. */
  readonly unit: string;
  readonly sizes: readonly [small: number, large: number];
  readonly needsLeaseServers?: boolean;
  open(stage: Stage, size: number): Promise<readonly Row[]>;
}

export function times<T>(length: number, make: (index: number) => T): T[] {
  return Array.from({ length }, (_, index) => make(index));
}

/** Returns a change that adds something, and at the next call removes it. */
export function toggle(add: () => unknown, remove: () => unknown): () => unknown {
  let isAdded = false;
  return () => {
    isAdded = !isAdded;
    return isAdded ? add() : remove();
  };
}

/** The same row, with a change before each operation. */
export function afterChange(row: Row, ours: () => unknown, baseline: () => unknown): Row {
  const both =
    (change: () => unknown, operation: Operation): Operation =>
    (item) => {
      const changed = change();
      return changed instanceof Promise ? changed.then(() => operation(item)) : operation(item);
    };
  return {
    name: `a change, then ${row.name}`,
    ours: both(ours, row.ours),
    beside: `a publish, then ${row.beside}`,
    baseline: both(baseline, row.baseline),
  };
}

/** Reads an iterator up to `limit` items, and returns their number. */
export function countOf(items: Iterable<unknown>, limit = Number.POSITIVE_INFINITY): number {
  let count = 0;
  for (const _ of items) if (++count === limit) break;
  return count;
}

/** Opens a watch only to read its first event. */
export async function firstOf<T>(events: AsyncIterable<T>): Promise<T> {
  for await (const event of events) return event;
  throw new Error("The watch ended without an event.");
}
