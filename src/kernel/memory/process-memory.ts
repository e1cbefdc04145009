import { readFileSync } from "node:fs";
import { freemem, totalmem } from "node:os";
import { resourceLimits } from "node:worker_threads";
import { IS_BUN, IS_NODE } from "../environment/runtime.ts";
import { sumOf } from "../telemetry/gauges.ts";
import { monotonicNow } from "../time/clock.ts";
import { realClock } from "../time/real-clock.ts";
import { askSystem, heapSpaces, heapUse, machineBytes, maxHeapBytes } from "./heap.ts";
import type { MemorySource, MemoryUse } from "./memory-gauge.ts";

/** A reading takes some tens of microseconds, and is reused for this long. */
const REUSE_MS = 4;
const MIB = 2 ** 20;
/** The most that V8 sets aside for new objects: as a part of a heap that it has sized itself, and in any heap. */
const YOUNG = { share: 0.1, bytes: 192 * MIB } as const;
/** The young generation has three spaces of `--max-semi-space-size`. */
const SEMI_SPACES = 3;
/**
 * How full the heap's pages are. Above `normal`, the gauge's own margin covers the rest. Below `worst`, the rest consists of holes,
 * which V8 removes before it gives up.
 */
const PAGE_USE = { normal: 0.85, worst: 2 / 3 } as const;

/** Where a container sees its own memory, with cgroups of version 2 and 1. */
const CGROUP_FILES = ["/sys/fs/cgroup/memory.stat", "/sys/fs/cgroup/memory/memory.stat"];

/**
 * Reads the two kinds of memory that this OS process can run out of: the old generation of its heap, and the memory of its machine or
 * container. Buffers, and so the states of idle objects, take only the second.
 */
export class ProcessMemory implements MemorySource {
  readonly #collections = new FinalizationRegistry<() => void>((run) => run());
  readonly #oldGeneration = new OldGeneration();
  readonly #machineBytes = machineBytes();
  readonly #isInContainer = this.#machineBytes < askSystem(totalmem);
  #reading: readonly MemoryUse[] = [];
  #readAtMs = Number.NEGATIVE_INFINITY;

  get heapBytes(): number {
    return this.#oldGeneration.pageLimitBytes;
  }

  read(): readonly MemoryUse[] {
    return monotonicNow(realClock) - this.#readAtMs < REUSE_MS ? this.#reading : this.#readNow();
  }

  afterCollection(run: (reading: readonly MemoryUse[]) => void): void {
    // Only a full collection finalizes objects.
    this.#collections.register({}, () => run(this.#readNow()));
  }

  #readNow(): readonly MemoryUse[] {
    const heap = heapUse();
    const processBytes = heap.total_physical_size + (heap.external_memory ?? 0);
    // macOS does not count its file cache as free.
    const freeBytes = process.platform === "darwin" ? Number.POSITIVE_INFINITY : askSystem(freemem);
    const containerFreeBytes = this.#isInContainer
      ? this.#machineBytes - containerBytes(this.#machineBytes)
      : freeBytes;
    const limitBytes = Math.min(
      this.#machineBytes,
      processBytes + Math.max(0, Math.min(freeBytes, containerFreeBytes)),
    );
    const old = { ...this.#oldGeneration.read(heap), isNominal: IS_BUN };
    this.#reading = [old, { usedBytes: processBytes, limitBytes }];
    this.#readAtMs = monotonicNow(realClock);
    return this.#reading;
  }
}

/**
 * The memory that all processes of this container use. `process.availableMemory()` would also count the file cache, which the kernel
 * gives up when it has to.
 */
export function containerBytes(limitBytes: number, files = CGROUP_FILES): number {
  for (const file of files) {
    try {
      // Files on a volume in memory count as `shmem`, and cannot be given up.
      const lines = [
        ...readFileSync(file, "latin1").matchAll(/^(anon|shmem|total_rss|total_shmem) (\d+)$/gm),
      ];
      const isVersion1 = lines.some(([, name]) => name === "total_rss");
      const bytes = sumOf(lines, ([, name, value]) => (isVersion1 && name === "shmem" ? 0 : Number(value)));
      // Outside a container, as in a service with a memory limit, the file describes the whole machine.
      if (bytes > 0 && bytes <= limitBytes) return bytes;
    } catch {
      // The file is that of the other version, or may not be read.
    }
  }
  return process.memoryUsage.rss();
}

/** V8 applies its limit to whole pages. Strings of 90 kB leave a third of each page empty, so that less of them fits. */
export class OldGeneration {
  /** Where a flag hides it, the lowest of the high estimates so far, because a low guess would refuse work that fits. */
  pageLimitBytes: number;
  #pageBytes = 0;
  /** The most that the present pages have held. The holes that a collection leaves in them can be filled again. */
  #peakBytes = 0;

  constructor(pageLimitBytes = usableHeapBytes()) {
    this.pageLimitBytes = pageLimitBytes;
  }

  read(heap = heapUse(), spaces = heapSpaces()): Required<Omit<MemoryUse, "isNominal">> {
    this.pageLimitBytes = Math.min(this.pageLimitBytes, usableHeapBytes(spaces));
    const old = spaces.filter(({ space_name: name }) => !name.startsWith("new_"));
    const usedBytes = sumOf(old, (space) => space.space_used_size) || heap.used_heap_size;
    const pageBytes = sumOf(old, (space) => space.space_size) || usedBytes;
    if (pageBytes < this.#pageBytes) this.#peakBytes *= pageBytes / this.#pageBytes;
    this.#peakBytes = Math.max(this.#peakBytes, usedBytes);
    this.#pageBytes = pageBytes;
    const pageUse = Math.max(PAGE_USE.worst, this.#peakBytes / pageBytes);
    const limitBytes = this.pageLimitBytes * Math.min(1, pageUse / PAGE_USE.normal);
    return { usedBytes, limitBytes, youngBytes: Math.max(0, heap.used_heap_size - usedBytes) };
  }
}

/**
 * The size of which the default byte limits are shares. It excludes the young generation, because queues and tables end up in the old
 * one. On Node.js 24, the young one can be the larger.
 */
export function usableHeapBytes(spaces = heapSpaces()): number {
  return oldGenerationCeiling(maxHeapBytes(), nodeFlags(), spaces);
}

/** V8 reports only the sum of both generations. With `--max-old-space-size=128`, that is 176 MiB or more. */
export function oldGenerationLimit(heapLimitBytes: number, flags = nodeFlags(), young = YOUNG.bytes): number {
  const flagBytes = (name: string): number | undefined => flagValue(flags, name) * MIB || undefined;
  const workerBytes = (resourceLimits?.maxOldGenerationSizeMb ?? 0) * MIB || undefined;
  const statedBytes = flagBytes("max-old-space-size") ?? workerBytes ?? heapLimitBytes;
  const isStatedOtherwise =
    /--max.(?:heap.size|old.space.size.percentage)/.test(flags) || "Deno" in globalThis;
  if (statedBytes < heapLimitBytes && !isStatedOtherwise) return statedBytes;
  const semiSpaceBytes = flagBytes("max-semi-space-size");
  if (semiSpaceBytes !== undefined) return heapLimitBytes - SEMI_SPACES * semiSpaceBytes;
  return isStatedOtherwise
    ? Math.max(heapLimitBytes - young, heapLimitBytes / 4)
    : heapLimitBytes * (1 - YOUNG.share);
}

/** Like `oldGenerationLimit`, but assumes no larger young generation than V8 has now. So it starts high, and falls under load. */
export function oldGenerationCeiling(heapBytes: number, flags = nodeFlags(), spaces = heapSpaces()): number {
  // The largest semi-space is a power of two. Only its free part is evidence, because V8 overfills it while it marks the heap.
  const freeBytes = spaces.find((space) => space.space_name === "new_space")?.space_available_size ?? 0;
  const youngBytes = SEMI_SPACES * 2 ** Math.ceil(Math.log2(freeBytes));
  // Deno does not show its V8 flags, and ignores those in `NODE_OPTIONS`.
  if (!IS_NODE) return oldGenerationLimit(heapBytes, IS_BUN ? flags : "", youngBytes);
  const share = flagValue(flags, "max-old-space-size-percentage") / 100;
  const stated = share > 0 ? share * machineBytes() : flagValue(flags, "max-old-space-size") * MIB;
  const bytes = stated > 0 && stated < heapBytes ? stated : oldGenerationLimit(heapBytes, flags, youngBytes);
  // No young generation explains a larger gap, so the size is not in effect. The program may have set it for its children.
  const maxGap = 2 * Math.max(YOUNG.bytes, SEMI_SPACES * flagValue(flags, "max-semi-space-size") * MIB);
  return heapBytes - bytes > maxGap ? heapBytes * (1 - YOUNG.share) : bytes;
}

function flagValue(flags: string, name: string): number {
  const matches = flags.replaceAll("_", "-").matchAll(new RegExp(`--${name}[= ]([\\d.]+)`, "g"));
  return Number([...matches].at(-1)?.[1] ?? 0);
}

function nodeFlags(): string {
  return [process.env["NODE_OPTIONS"], ...process.execArgv].join(" ");
}
