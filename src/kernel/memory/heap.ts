import { totalmem } from "node:os";
import { getHeapSpaceStatistics, getHeapStatistics, type HeapInfo, type HeapSpaceInfo } from "node:v8";
import { IS_BUN } from "../environment/runtime.ts";

// Bun's `node:v8` visits every live object at each call, so these functions never call it there.

/** Bun's heap has no limit. This one is close to the default of Node.js. */
const BUN_HEAP = { maxBytes: 4 * 2 ** 30, machineShare: 0.5 } as const;

/** The limit of both generations of the heap together. */
export function maxHeapBytes(): number {
  if (!IS_BUN) return getHeapStatistics().heap_size_limit;
  return Math.min(BUN_HEAP.maxBytes, Math.floor(machineBytes() * BUN_HEAP.machineShare));
}

export function heapUse(): Pick<HeapInfo, "used_heap_size" | "total_physical_size" | "external_memory"> {
  if (!IS_BUN) return getHeapStatistics();
  // Bun 1.3 does not update `heapUsed` in a full collection. `external` includes the contents of strings.
  const { heapTotal, external, rss } = process.memoryUsage();
  return { used_heap_size: heapTotal + external, total_physical_size: rss, external_memory: 0 };
}

export function heapSpaces(): HeapSpaceInfo[] {
  try {
    return IS_BUN ? [] : getHeapSpaceStatistics();
  } catch {
    // Not every runtime implements this function.
    return [];
  }
}

/** The memory of the machine, or of the container if that is less. */
export function machineBytes(): number {
  return Math.min(askSystem(totalmem), process.constrainedMemory?.() || Number.POSITIVE_INFINITY);
}

export function askSystem(bytes: () => number): number {
  try {
    return bytes();
  } catch {
    // Deno needs a permission for this.
    return Number.POSITIVE_INFINITY;
  }
}
