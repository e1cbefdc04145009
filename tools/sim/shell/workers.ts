import {
  CallFailedError,
  LimitExceededError,
  NoSuchProcessError,
  type RollcallError,
  TimeoutError,
} from "../../../src/kernel/errors.ts";
import { nodeOfPid } from "../../../src/kernel/ids.ts";
import type { HandlerContext, Process } from "../../../src/runtime/types.ts";
import type { Operation } from "../plan.ts";
import type { Monitors } from "./monitors.ts";
import type { Program } from "./program.ts";
import type { Programs } from "./programs.ts";
import type { RunRecord } from "./record.ts";

type Work = Extract<Operation, { kind: "work" }>;
type Task = Work["tasks"][number] & { readonly atMs: number };

/** The duration of a slow task. */
const SLOWLY_MS = 20;
/** The duration of a slow task on a concurrent worker. It is long enough for other tasks to arrive meanwhile. */
const VERY_SLOWLY_MS = 150;

interface Worker {
  readonly work: Work;
  readonly process: Process;
  readonly asker: Program;
  readonly atMs: number;
  readonly id: string;
  /** The tasks sent to the worker. Task numbers start at 1. */
  readonly given: Task[];
  /** The number of the last task that the worker started. */
  last: number;
  /** The worker has exited or is about to exit. */
  isOver: boolean;
}

interface Given {
  readonly worker: number;
  readonly number: number;
}

/**
 * Overloads worker processes that have small mailboxes, some of which exit or fail. Checks that each task starts in
 * order or is counted as missed, and that each call has the right outcome.
 */
export class Workers {
  readonly #record: RunRecord;
  readonly #programs: Programs;
  readonly #monitors: Monitors;
  readonly #all: Worker[] = [];

  constructor(record: RunRecord, programs: Programs, monitors: Monitors) {
    this.#record = record;
    this.#programs = programs;
    this.#monitors = monitors;
  }

  begin(asker: Program, work: Work): void {
    const host = this.#programs.at(work.owner);
    if (host === undefined || host.member.clock.isPaused || asker.processes[work.process] === undefined)
      return;
    const number = this.#all.length;
    const process = host.node.spawn(
      (message, context) => this.#take(host, message as Given, context as HandlerContext),
      { mailbox: work.mailbox, onError: work.onError, concurrency: work.concurrency },
    );
    this.#programs.hands.hire(process.pid, work.concurrency ?? 1);
    this.#programs.enlist(host, process);
    this.#programs.topics.mayMiss(host.member);
    const worker: Worker = {
      ...{ work, process, asker, atMs: this.#record.world.nowMs, id: `worker ${number}` },
      ...{ given: [], last: 0, isOver: false },
    };
    this.#all.push(worker);
    host.node.groups.join("workers", process, { meta: number });
    this.#programs.promises.watch(host.member, worker.id, host.node.names.register(worker.id, process));
    for (const task of work.tasks) asker.member.clock.after(task.afterMs, () => this.#give(number, task));
    asker.member.clock.after(1, () => {
      if (asker.member.state === "running")
        this.#monitors.watch(asker, { pid: process.pid }, asker.node.monitor(process));
    });
  }

  atRest(): void {
    for (const { id, isOver, process } of this.#all) {
      const { state } = this.#record.members.get(nodeOfPid(process.pid)) ?? { state: "gone" };
      if (state === "running" && process.signal.aborted !== isOver)
        this.#record.fail("a process ends when it should", `${id} ${isOver ? "runs" : "has ended"}`);
    }
  }

  #give(index: number, tasked: Work["tasks"][number]): void {
    const worker = this.#all[index];
    const from = worker?.asker.processes[worker.work.process];
    if (worker === undefined || from === undefined || worker.asker.member.state !== "running") return;
    const { asker, process } = worker;
    const { pid } = process;
    const task: Task = { ...tasked, atMs: this.#record.world.nowMs };
    for (let count = 0; count < task.times; count += 1) {
      const number = worker.given.push(task);
      const given: Given = { worker: index, number };
      this.#record.observe(asker.member.name, `gives ${worker.id} ${number}: ${task.does}`, "input");
      if (task.how === "send") asker.node.send(pid, given, { from });
      else
        this.#programs.promises.watch(asker.member, `work ${number}`, asker.node.call(pid, given, { from }), {
          result: (answer) => {
            if (answer !== number || task.does === "throw" || task.does === "exit")
              this.#wrong(worker, number, `answered with ${answer}`);
          },
          error: (error) => this.#failed(worker, number, error),
        });
    }
  }

  async #take(host: Program, given: Given, context: HandlerContext): Promise<number> {
    const { hands } = this.#programs;
    const { pid } = context.self;
    hands.begin(pid);
    try {
      return await this.#do(host, given, context);
    } finally {
      hands.end(pid);
    }
  }

  async #do(host: Program, { worker: index, number }: Given, context: HandlerContext): Promise<number> {
    const worker = this.#all[index];
    const task = worker?.given[number - 1];
    if (worker === undefined || task === undefined) throw new Error("nobody has said so");
    const { id, last, process } = worker;
    const { isCall, missed, self, signal } = context;
    this.#record.observe(id, `begins ${number}, having missed ${missed}`);
    // A concurrent worker may still start a task just after another task threw, because the exit is asynchronous.
    if (signal.aborted || (worker.isOver && this.#programs.hands.mostOf(process.pid) === 1))
      this.#record.fail("who has ended begins nothing", `${id}: ${number}`);
    if (missed > 0) this.#record.mark("a process is told what it missed");
    if (!this.#isExcused(worker) && missed !== number - last - 1)
      this.#record.fail(
        "a process is told how many messages are missing, and where",
        `${id}: ${missed} between ${last} and ${number}`,
      );
    worker.last = number;
    this.#programs.hands.checkPrompt(process.pid, `${number} of ${id}`, worker.asker.member, task.atMs);
    if (isCall !== (task.how === "call") || (context.isAwaited() !== isCall && !this.#isExcused(worker)))
      this.#wrong(worker, number, `is ${isCall ? "a call" : "none"}, and awaited: ${context.isAwaited()}`);
    if (task.does === "exit") {
      worker.isOver = true;
      this.#programs.ends.give(process.pid, { kind: "killed" });
      self.exit({ kind: "killed" });
    }
    const slowlyMs = this.#programs.hands.mostOf(process.pid) === 1 ? SLOWLY_MS : VERY_SLOWLY_MS;
    if (task.does === "slow")
      await new Promise<void>((resolve) => host.member.clock.after(slowlyMs, resolve));
    if (task.does !== "throw") return number;
    const error = Object.assign(new RangeError(`${id} fails at ${number}`), { code: "E_WORK" });
    if (worker.work.onError === "exit" && !worker.isOver) {
      worker.isOver = true;
      this.#programs.ends.give(process.pid, { kind: "error", error });
    }
    throw error;
  }

  /** Checks that the error of a failed call matches its cause. */
  #failed(worker: Worker, number: number, error: RollcallError): void {
    const { given, id, isOver, work } = worker;
    const does = given[number - 1]?.does;
    if (error instanceof CallFailedError) {
      const { cause } = error as { readonly cause?: Partial<Record<string, unknown>> };
      const isTold = cause?.["code"] === "E_WORK" && cause["message"] === `${id} fails at ${number}`;
      if (does !== "throw" || !isTold || cause["name"] !== "RangeError")
        this.#wrong(worker, number, `failed with ${String(cause)}`);
    } else if (error instanceof LimitExceededError) {
      this.#record.mark("a mailbox is full");
      if (error.limit !== "mailbox" || error.allowed !== work.mailbox || given.length <= work.mailbox)
        this.#wrong(worker, number, error.message);
    } else if (error instanceof NoSuchProcessError) {
      if (!isOver && !this.#isExcused(worker)) this.#wrong(worker, number, error.message);
    } else {
      const sinceMs = given[number - 1]?.atMs;
      const isLate = error instanceof TimeoutError && this.#wasCutOff(worker, sinceMs);
      if (!isLate && !this.#isExcused(worker, sinceMs)) this.#wrong(worker, number, error.message);
    }
  }

  /** True if a fault affected the caller's node. A reply is lost while the caller is disconnected. */
  #wasCutOff({ asker, atMs }: Worker, sinceMs = atMs): boolean {
    return this.#record.wasDisturbed(sinceMs, this.#record.world.nowMs, [asker.member.name]);
  }

  #wrong({ given, id }: Worker, number: number, what: string): void {
    this.#record.fail(
      "a call has the outcome of what its handler did",
      `${number} of ${id}, ${given[number - 1]?.how} to ${given[number - 1]?.does}: ${what}`,
    );
  }

  /** True if a fault could have lost or delayed a task since `sinceMs`, by default since the worker was spawned. */
  #isExcused({ asker, atMs, process }: Worker, sinceMs = atMs): boolean {
    const [here, there] = [asker.node.id, nodeOfPid(process.pid)];
    if (here !== there) return this.#programs.mail.isExcused(here, there, sinceMs);
    const { world } = this.#record;
    return (
      asker.member.state !== "running" || this.#record.wasDisturbed(sinceMs, world.nowMs, [asker.member.name])
    );
  }
}
