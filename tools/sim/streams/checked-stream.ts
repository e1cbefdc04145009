import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { OUTAGE_MS } from "../../../src/features/streams/protocol.ts";
import type { Stream } from "../../../src/features/streams/types.ts";
import { RollcallError, StreamFailedError } from "../../../src/kernel/errors/errors.ts";
import { FOREVER_MS, pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import {
  INVARIANT_BACKPRESSURE,
  INVARIANT_DRAIN_WAITS,
  INVARIANT_END_IS_TRUE,
  INVARIANT_FLOWS,
  INVARIANT_IN_ORDER,
  INVARIANT_LEAVES_NOTHING,
  INVARIANT_LINGERS,
} from "./invariants.ts";
import { NODE_COUNT, type PlannedReader, type PlannedStream } from "./plan.ts";
import type { StreamSimulation } from "./simulation.ts";

const FIRST_READER_MS = 30_000;
/** The most that an item counts in a buffer besides its text. */
const MAX_OVERHEAD_BYTES = 64;
/** The part of a drain's deadline that the node keeps for its own end. */
const STOP_MS = 1_000;
const NEVER = Number.POSITIVE_INFINITY;

/** One `for await` over the stream. */
interface Loop {
  readonly member: NodeInstance;
  readonly start: number;
  /** The position of its next item. */
  at: number;
  waitsSinceMs: number;
  leftAtMs: number;
}

/** Only an item proves that the stream knows of a reader. */
const hasRead = ({ at, start }: Loop): boolean => at > start;
const isActive = ({ leftAtMs, member }: Loop): boolean => leftAtMs === NEVER && member.state !== "gone";
const isCurrent = (loop: Loop): boolean => isActive(loop) && hasRead(loop) && loop.member.state === "running";

/** Runs one stream and its readers on the public API, and compares what the source did with what they see. */
export class CheckedStream {
  readonly #world: StreamSimulation;
  readonly #plan: PlannedStream;
  readonly #name: string;
  readonly #host: NodeInstance;
  readonly #stream: Stream<string>;
  readonly #loops: Loop[] = [];
  readonly #yieldedAtMs: number[] = [];
  #source: "producing" | "waiting" | "done" | "threw" | "closed" = "producing";
  #sourceEndedAtMs = NEVER;
  #exitedAtMs = NEVER;

  constructor(
    world: StreamSimulation,
    plan: PlannedStream,
    name: string,
    node: ClusterNode,
    host: NodeInstance,
  ) {
    this.#world = world;
    this.#plan = plan;
    this.#name = name;
    this.#host = host;
    const { bufferBytes, lingerMs, readers } = plan;
    world.recordEvent(host.name, `spawns ${name}`);
    this.#stream = node.streams.spawn(({ signal }) => this.#produce(signal), { bufferBytes, lingerMs });
    void this.#stream.exited.then(({ kind }) => this.#checkExit(kind));
    node.names.register(name, this.#stream).catch(() => undefined);
    for (const reader of readers) this.#schedule(reader);
  }

  get isOver(): boolean {
    return !this.#isAlive && !this.#loops.some(isActive);
  }

  get #isAlive(): boolean {
    return this.#exitedAtMs === NEVER && this.#host.state !== "gone";
  }

  get #nowMs(): number {
    return this.#world.cluster.nowMs;
  }

  /** Reports whatever should have happened by now. */
  checkProgress(): void {
    const world = this.#world;
    const { atMs, lingerMs } = this.#plan;
    const active = this.#loops.filter(isActive);
    for (const { at, member, waitsSinceMs } of active) {
      const readyAtMs =
        this.#host.state === "gone"
          ? waitsSinceMs + OUTAGE_MS
          : (this.#yieldedAtMs[at] ?? this.#sourceEndedAtMs);
      if (world.isOverdue(Math.max(waitsSinceMs, readyAtMs)))
        this.#fail(INVARIANT_FLOWS, `${member.name} still waits at item ${at}`);
    }
    if (this.#sourceEndedAtMs === NEVER && this.#host.state !== "gone" && world.isOverdue(this.#exitedAtMs))
      this.#fail(INVARIANT_LEAVES_NOTHING, "its source is still open");
    if (!this.#isAlive) return;
    const leftAtMs = Math.max(atMs, ...this.#loops.map((loop) => loop.leftAtMs).filter(Number.isFinite));
    const wantedAtMs =
      active.length > 0 ? Math.max(leftAtMs, ...active.map((loop) => loop.waitsSinceMs)) : NEVER;
    const roomAtMs = Math.max(this.#yieldedAtMs.at(-1) ?? 0, this.#mayFillBuffer(0) ? wantedAtMs : 0);
    if (this.#source === "waiting" && world.isOverdue(roomAtMs))
      this.#fail(INVARIANT_FLOWS, `its source still waits after ${this.#yieldedAtMs.length} items`);
    if (
      active.length === 0 &&
      world.isOverdue(leftAtMs, Math.max(lingerMs, this.#loops.some(hasRead) ? 0 : FIRST_READER_MS))
    )
      this.#fail(INVARIANT_LINGERS, "it has no reader, and stays");
  }

  async *#produce(signal: AbortSignal): AsyncGenerator<string> {
    const { burst, count, end, everyMs } = this.#plan;
    let result: "done" | "threw" | "closed" = "closed";
    try {
      for (let at = 0; at < count; at += 1) {
        this.#checkLead(at);
        if (everyMs > 0 && at % burst === 0) await pause(this.#host.clock, everyMs, signal);
        if (signal.aborted) return;
        this.#yieldedAtMs.push(this.#nowMs);
        this.#source = "waiting";
        yield this.#itemAt(at);
        this.#source = "producing";
      }
      if (end === "silent") return await pause(this.#host.clock, FOREVER_MS, signal);
      result = end;
      if (end === "threw") throw new Error("planned");
    } finally {
      this.#source = result;
      this.#sourceEndedAtMs = this.#nowMs;
    }
  }

  #checkLead(at: number): void {
    const furthest = Math.max(0, ...this.#loops.map((loop) => loop.at));
    const needed = Math.min(furthest, ...this.#loops.filter(isCurrent).map((loop) => loop.at));
    if ((at - needed - 1) * this.#plan.itemBytes > this.#plan.bufferBytes)
      this.#fail(INVARIANT_BACKPRESSURE, `it asks for item ${at} while item ${needed} is unread`);
  }

  #schedule(reader: PlannedReader): void {
    this.#world.runOn(reader.node, reader.afterMs, async (node, member) => {
      const { start } = reader;
      const loop = { member, start, at: start, waitsSinceMs: this.#nowMs, leftAtMs: NEVER };
      this.#loops.push(loop);
      this.#world.recordEvent(member.name, `reads ${this.#name} from item ${start}`);
      const end = await this.#read(reader, node, loop).catch((error: unknown) =>
        error instanceof StreamFailedError
          ? error.reason
          : error instanceof RollcallError
            ? error.code
            : String(error),
      );
      loop.leftAtMs = Math.min(loop.leftAtMs, this.#nowMs);
      const seen = `a loop from item ${start} ends with ${end} at item ${loop.at}`;
      this.#world.recordEvent(member.name, `${this.#name}: ${seen}`);
      this.#world.coveragePoints.add(`a loop ends with ${end}`);
      if (!this.#explains(end, loop)) this.#fail(INVARIANT_END_IS_TRUE, `on ${member.name}, ${seen}`);
    });
  }

  async #read({ resume, ...reader }: PlannedReader, node: ClusterNode, loop: Loop): Promise<string> {
    const { member, start } = loop;
    const { coveragePoints } = this.#world;
    const controller = new AbortController();
    member.clock.after(reader.abortAfterMs ?? FOREVER_MS, () => {
      loop.leftAtMs = Math.min(loop.leftAtMs, this.#nowMs);
      controller.abort("aborted");
    });
    const name = this.#name;
    const address = reader.byName && node.names.whereis(name) !== undefined ? { name } : this.#stream.pid;
    for await (const item of node.streams.read<string>(address, { start, signal: controller.signal })) {
      if (item !== this.#itemAt(loop.at))
        this.#fail(INVARIANT_IN_ORDER, `${member.name} gets ${item.slice(0, 8)} as item ${loop.at}`);
      if (this.#host.state === "leaving") coveragePoints.add("a draining node delivers an item");
      const workMs = hasRead(loop) ? reader.eachMs : reader.firstMs;
      loop.at += 1;
      if (loop.at - start === resume?.items) {
        coveragePoints.add("a reader resumes on another node");
        const next = (reader.node + 1) % NODE_COUNT;
        this.#schedule({ ...reader, node: next, afterMs: resume.afterMs, start: loop.at, firstMs: 0 });
        return "break";
      }
      loop.waitsSinceMs = NEVER;
      if (workMs > 0) await pause(member.clock, workMs);
      loop.waitsSinceMs = this.#nowMs;
    }
    return "done";
  }

  #explains(end: string, loop: Loop): boolean {
    switch (end) {
      case "done":
      case "threw":
        return this.#source === end && loop.at >= this.#plan.count;
      case "gone":
        return !hasRead(loop) && this.#mayFillBuffer(loop.at) && this.#loops.some(({ at }) => at > loop.at);
      case "NO_SUCH_PROCESS":
        return !hasRead(loop) && !this.#isAlive;
      case "NODE_DOWN":
        return this.#host.state !== "running" && !this.#isAlive;
      case "BUS_CLOSED":
        return loop.member.state !== "running";
      default:
        return end === "break" || end === "aborted";
    }
  }

  #checkExit(reason: string): void {
    this.#exitedAtMs = this.#nowMs;
    this.#world.recordEvent(this.#host.name, `${this.#name} exits (${reason})`);
    if (reason === "shutdown") {
      const isEarly = this.#world.faults.some(
        ({ atMs, forMs, kind }) => kind === "drain" && this.#nowMs < atMs + forMs - STOP_MS,
      );
      if (isEarly && (this.#loops.some(isCurrent) || this.#source === "producing"))
        this.#fail(
          INVARIANT_DRAIN_WAITS,
          `its node stops before the deadline, and its source is ${this.#source}`,
        );
      return;
    }
    const { atMs, lingerMs } = this.#plan;
    const known = this.#loops.filter((loop) => hasRead(loop) && loop.member.state === "running");
    const firstAtMs = atMs + Math.max(lingerMs, this.#loops.length > 0 ? 0 : FIRST_READER_MS);
    const dueAtMs = Math.max(firstAtMs, ...known.map(({ leftAtMs }) => leftAtMs + lingerMs));
    if (this.#nowMs + 1 < dueAtMs)
      this.#fail(
        INVARIANT_LINGERS,
        dueAtMs === NEVER ? "it exits with a reader" : `it exits before ${Math.round(dueAtMs)} ms`,
      );
  }

  /** False if the items from this position on surely leave room in the buffer. */
  #mayFillBuffer(from: number): boolean {
    const { bufferBytes, itemBytes } = this.#plan;
    return (this.#yieldedAtMs.length - from) * (itemBytes + MAX_OVERHEAD_BYTES) >= bufferBytes;
  }

  #itemAt(position: number): string {
    return `${position}é`.padEnd(this.#plan.itemBytes, ".");
  }

  #fail(invariant: string, seen: string): void {
    this.#world.reportViolation(invariant, `${this.#name} of ${this.#host.name}: ${seen}`);
  }
}
