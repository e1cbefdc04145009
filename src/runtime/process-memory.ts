import { freemem, totalmem } from "node:os";
import { getHeapSpaceStatistics, getHeapStatistics, type HeapInfo } from "node:v8";
import { resourceLimits } from "node:worker_threads";
import { monotonicNow } from "../kernel/clock.ts";
import type { MemorySource, MemoryUse } from "../kernel/memory-gauge.ts";
import { realClock } from "./real-clock.ts";

/** A reading takes some tens of microseconds, and is reused for this long. */
const REUSE_MS = 4;
const MIB = 2 ** 20;
/** The part of the heap limit that V8 sets aside for new objects, at most, unless flags say otherwise. */
const YOUNG_SHARE = 0.1;
/** The young generation has three spaces of `--max-semi-space-size`. */
const SEMI_SPACES = 3;

/**
 * Reads the two kinds of memory that this OS process can run out of: the old generation of its heap, and the memory of its machine or
 * container. Buffers, and so the states of idle objects, take only the second.
 */
export class ProcessMemory implements MemorySource {
  readonly #collections = new FinalizationRegistry<() => void>((run) => run());
  readonly #oldLimitBytes = oldGenerationLimit(getHeapStatistics().heap_size_limit);
  readonly #machineBytes = Math.min(
    askSystem(totalmem),
    process.constrainedMemory?.() || Number.POSITIVE_INFINITY,
  );
  #reading: readonly MemoryUse[] = [];
  #readAtMs = Number.NEGATIVE_INFINITY;

  read(): readonly MemoryUse[] {
    return monotonicNow(realClock) - this.#readAtMs < REUSE_MS ? this.#reading : this.#readNow();
  }

  afterCollection(run: (reading: readonly MemoryUse[]) => void): void {
    // Only a full collection finalizes objects.
    this.#collections.register({}, () => run(this.#readNow()));
  }

  #readNow(): readonly MemoryUse[] {
    const heap = getHeapStatistics();
    const processBytes = heap.total_physical_size + (heap.external_memory ?? 0);
    // macOS does not count its file cache as free.
    const freeBytes = process.platform === "darwin" ? Number.POSITIVE_INFINITY : askSystem(freemem);
    this.#reading = [
      { usedBytes: oldGenerationBytes(heap), limitBytes: this.#oldLimitBytes },
      { usedBytes: processBytes, limitBytes: Math.min(this.#machineBytes, processBytes + freeBytes) },
    ];
    this.#readAtMs = monotonicNow(realClock);
    return this.#reading;
  }
}

function askSystem(bytes: () => number): number {
  try {
    return bytes();
  } catch {
    // Deno needs a permission for this.
    return Number.POSITIVE_INFINITY;
  }
}

function oldGenerationBytes({ used_heap_size: usedBytes }: HeapInfo): number {
  try {
    const old = getHeapSpaceStatistics().filter(({ space_name: name }) => !name.startsWith("new_"));
    return old.reduce((sum, space) => sum + space.space_used_size, 0) || usedBytes;
  } catch {
    // Bun has no statistics of spaces.
    return usedBytes;
  }
}

/** V8 reports only the sum of both generations. With `--max-old-space-size=128`, that is 176 MiB or more. */
export function oldGenerationLimit(
  heapLimitBytes: number,
  flags = [process.env["NODE_OPTIONS"], ...process.execArgv].join(" "),
): number {
  const flagBytes = (name: string): number | undefined => {
    const [last] = [...flags.replaceAll("_", "-").matchAll(new RegExp(`--${name}=(\\d+)`, "g"))].slice(-1);
    return Number(last?.[1] ?? 0) * MIB || undefined;
  };
  const semiSpaceBytes = flagBytes("max-semi-space-size");
  const youngBytes =
    semiSpaceBytes === undefined ? heapLimitBytes * YOUNG_SHARE : SEMI_SPACES * semiSpaceBytes;
  const workerBytes = (resourceLimits?.maxOldGenerationSizeMb ?? 0) * MIB || undefined;
  const statedBytes = flagBytes("max-old-space-size") ?? workerBytes ?? heapLimitBytes;
  return statedBytes < heapLimitBytes ? statedBytes : heapLimitBytes - youngBytes;
}
