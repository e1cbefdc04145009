import { GCProfiler, getHeapStatistics } from "node:v8";

/** What a process has used. Both hardly depend on what else the machine does. */
export interface Cost {
  readonly cpuMicroseconds: number;
  /** On the JavaScript heap. 0 if it was not measured. */
  readonly allocatedBytes: number;
}

/** Starts to measure. Returns a function that stops, and returns the cost since the start. */
export function measureCost(countsAllocations: boolean): () => Cost {
  const profiler = countsAllocations ? new GCProfiler() : undefined;
  profiler?.start();
  const heapBefore = getHeapStatistics().used_heap_size;
  const cpuBefore = process.cpuUsage();
  return () => {
    const { system, user } = process.cpuUsage(cpuBefore);
    let allocatedBytes = getHeapStatistics().used_heap_size - heapBefore;
    for (const { afterGC, beforeGC } of profiler?.stop().statistics ?? [])
      allocatedBytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    return { cpuMicroseconds: user + system, allocatedBytes: countsAllocations ? allocatedBytes : 0 };
  };
}
