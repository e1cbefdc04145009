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
import type { ProcessMonitorChecker } from "./monitors.ts";
import type { SimulatedProgram } from "./simulated-program.ts";
import type { SimulatedApplications } from "./simulated-programs.ts";
import type { SimulationRecord } from "./simulation-record.ts";

type OverloadWorkerOperation = Extract<Operation, { kind: "work" }>;
type WorkerTask = OverloadWorkerOperation["tasks"][number] & { readonly atMs: number };

/** The duration of a slow task. */
const SLOW_TASK_DURATION_MS = 20;
/** The duration of a slow task on a concurrent worker. It is long enough for other tasks to arrive meanwhile. */
const SLOW_CONCURRENT_TASK_DURATION_MS = 150;

interface OverloadedWorker {
  readonly work: OverloadWorkerOperation;
  readonly process: Process;
  readonly client: SimulatedProgram;
  readonly atMs: number;
  readonly id: string;
  /** The tasks sent to the worker. Task numbers start at 1. */
  readonly tasks: WorkerTask[];
  /** The number of the last task that the worker started. */
  lastStarted: number;
  /** The worker has exited or is about to exit. */
  isExiting: boolean;
}

interface TaskMessage {
  readonly worker: number;
  readonly number: number;
}

/**
 * Overloads worker processes that have small mailboxes, some of which exit or fail. Checks that each task starts in
 * order or is counted as missed, and that each call has the right outcome.
 */
export class OverloadedWorkerChecker {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: SimulatedApplications;
  readonly #monitorChecker: ProcessMonitorChecker;
  readonly #overloadedWorkers: OverloadedWorker[] = [];

  constructor(record: SimulationRecord, programs: SimulatedApplications, monitors: ProcessMonitorChecker) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
    this.#monitorChecker = monitors;
  }

  startWorker(client: SimulatedProgram, work: OverloadWorkerOperation): void {
    const host = this.#simulatedApplications.programAt(work.owner);
    if (host === undefined || host.member.clock.isPaused || client.processes[work.process] === undefined)
      return;
    const number = this.#overloadedWorkers.length;
    const process = host.node.spawn(
      (message, context) => this.#handleTask(host, message as TaskMessage, context as HandlerContext),
      { mailbox: work.mailbox, onError: work.onError, concurrency: work.concurrency },
    );
    this.#simulatedApplications.concurrencyChecker.addProcess(process.pid, work.concurrency ?? 1);
    this.#simulatedApplications.trackExtraProcess(host, process);
    this.#simulatedApplications.pubSubChecker.allowUnreportedMessageLoss(host.member);
    const worker: OverloadedWorker = {
      ...{ work, process, client, atMs: this.#simulationRecord.world.nowMs, id: `worker ${number}` },
      ...{ tasks: [], lastStarted: 0, isExiting: false },
    };
    this.#overloadedWorkers.push(worker);
    host.node.groups.join("workers", process, { meta: number });
    this.#simulatedApplications.promiseTracker.trackPromise(
      host.member,
      worker.id,
      host.node.names.register(worker.id, process),
    );
    for (const task of work.tasks)
      client.member.clock.after(task.afterMs, () => this.#sendTask(number, task));
    client.member.clock.after(1, () => {
      if (client.member.state === "running")
        this.#monitorChecker.watch(client, { pid: process.pid }, client.node.monitor(process));
    });
  }

  checkAtEndOfRun(): void {
    for (const { id, isExiting, process } of this.#overloadedWorkers) {
      const { state } = this.#simulationRecord.members.get(nodeOfPid(process.pid)) ?? { state: "gone" };
      if (state === "running" && process.signal.aborted !== isExiting)
        this.#simulationRecord.fail(
          "a process exits exactly when expected",
          `${id} ${isExiting ? "runs" : "has ended"}`,
        );
    }
  }

  #sendTask(index: number, planned: OverloadWorkerOperation["tasks"][number]): void {
    const worker = this.#overloadedWorkers[index];
    const from = worker?.client.processes[worker.work.process];
    if (worker === undefined || from === undefined || worker.client.member.state !== "running") return;
    const { client, process } = worker;
    const { pid } = process;
    const task: WorkerTask = { ...planned, atMs: this.#simulationRecord.world.nowMs };
    for (let count = 0; count < task.times; count += 1) {
      const number = worker.tasks.push(task);
      const taskMessage: TaskMessage = { worker: index, number };
      this.#simulationRecord.recordObservation(
        client.member.name,
        `gives ${worker.id} ${number}: ${task.does}`,
        "input",
      );
      if (task.how === "send") client.node.send(pid, taskMessage, { from });
      else
        this.#simulatedApplications.promiseTracker.trackPromise(
          client.member,
          `work ${number}`,
          client.node.call(pid, taskMessage, { from }),
          {
            result: (answer) => {
              if (answer !== number || task.does === "throw" || task.does === "exit")
                this.#reportWrongTaskOutcome(worker, number, `answered with ${answer}`);
            },
            error: (error) => this.#checkTaskError(worker, number, error),
          },
        );
    }
  }

  async #handleTask(
    host: SimulatedProgram,
    taskMessage: TaskMessage,
    context: HandlerContext,
  ): Promise<number> {
    const { concurrencyChecker: handlers } = this.#simulatedApplications;
    const { pid } = context.self;
    handlers.recordHandlerStart(pid);
    try {
      return await this.#runTask(host, taskMessage, context);
    } finally {
      handlers.recordHandlerEnd(pid);
    }
  }

  async #runTask(
    host: SimulatedProgram,
    { worker: index, number }: TaskMessage,
    context: HandlerContext,
  ): Promise<number> {
    const worker = this.#overloadedWorkers[index];
    const task = worker?.tasks[number - 1];
    if (worker === undefined || task === undefined) throw new Error("nobody has said so");
    const { id, lastStarted, process } = worker;
    const { isCall, missed, self, signal } = context;
    this.#simulationRecord.recordObservation(id, `begins ${number}, having missed ${missed}`);
    // A concurrent worker may still start a task just after another task threw, because the exit is asynchronous.
    if (
      signal.aborted ||
      (worker.isExiting &&
        this.#simulatedApplications.concurrencyChecker.concurrencyLimitOf(process.pid) === 1)
    )
      this.#simulationRecord.fail("an exited process starts no handler", `${id}: ${number}`);
    if (missed > 0) this.#simulationRecord.recordCoverage("a process gets a missed count");
    if (!this.#mayTaskHaveBeenLost(worker) && missed !== number - lastStarted - 1)
      this.#simulationRecord.fail(
        "dropped messages are reported at the position of the gap",
        `${id}: ${missed} between ${lastStarted} and ${number}`,
      );
    worker.lastStarted = number;
    this.#simulatedApplications.concurrencyChecker.checkMessageWasHandledPromptly(
      process.pid,
      `${number} of ${id}`,
      worker.client.member,
      task.atMs,
    );
    if (
      isCall !== (task.how === "call") ||
      (context.isAwaited() !== isCall && !this.#mayTaskHaveBeenLost(worker))
    )
      this.#reportWrongTaskOutcome(
        worker,
        number,
        `is ${isCall ? "a call" : "none"}, and awaited: ${context.isAwaited()}`,
      );
    if (task.does === "exit") {
      worker.isExiting = true;
      this.#simulatedApplications.exitReasons.expectReason(process.pid, { kind: "killed" });
      self.exit({ kind: "killed" });
    }
    const durationMs =
      this.#simulatedApplications.concurrencyChecker.concurrencyLimitOf(process.pid) === 1
        ? SLOW_TASK_DURATION_MS
        : SLOW_CONCURRENT_TASK_DURATION_MS;
    if (task.does === "slow")
      await new Promise<void>((resolve) => host.member.clock.after(durationMs, resolve));
    if (task.does !== "throw") return number;
    const error = Object.assign(new RangeError(`${id} fails at ${number}`), { code: "E_WORK" });
    if (worker.work.onError === "exit" && !worker.isExiting) {
      worker.isExiting = true;
      this.#simulatedApplications.exitReasons.expectReason(process.pid, { kind: "error", error });
    }
    throw error;
  }

  /** Checks that the error of a failed call matches its cause. */
  #checkTaskError(worker: OverloadedWorker, number: number, error: RollcallError): void {
    const { tasks, id, isExiting, work } = worker;
    const does = tasks[number - 1]?.does;
    if (error instanceof CallFailedError) {
      const { cause } = error as { readonly cause?: Partial<Record<string, unknown>> };
      const hasExpectedCause =
        cause?.["code"] === "E_WORK" && cause["message"] === `${id} fails at ${number}`;
      if (does !== "throw" || !hasExpectedCause || cause["name"] !== "RangeError")
        this.#reportWrongTaskOutcome(worker, number, `failed with ${String(cause)}`);
    } else if (error instanceof LimitExceededError) {
      this.#simulationRecord.recordCoverage("a mailbox is full");
      if (error.limit !== "mailbox" || error.allowed !== work.mailbox || tasks.length <= work.mailbox)
        this.#reportWrongTaskOutcome(worker, number, error.message);
    } else if (error instanceof NoSuchProcessError) {
      if (!isExiting && !this.#mayTaskHaveBeenLost(worker))
        this.#reportWrongTaskOutcome(worker, number, error.message);
    } else {
      const sinceMs = tasks[number - 1]?.atMs;
      const isLate = error instanceof TimeoutError && this.#wasClientAffectedByFault(worker, sinceMs);
      if (!isLate && !this.#mayTaskHaveBeenLost(worker, sinceMs))
        this.#reportWrongTaskOutcome(worker, number, error.message);
    }
  }

  /** True if a fault affected the caller's node. A reply is lost while the caller is disconnected. */
  #wasClientAffectedByFault({ client, atMs }: OverloadedWorker, sinceMs = atMs): boolean {
    return this.#simulationRecord.wasAffectedByFault(sinceMs, this.#simulationRecord.world.nowMs, [
      client.member.name,
    ]);
  }

  #reportWrongTaskOutcome({ tasks, id }: OverloadedWorker, number: number, what: string): void {
    this.#simulationRecord.fail(
      "a call's outcome matches its handler's result",
      `${number} of ${id}, ${tasks[number - 1]?.how} to ${tasks[number - 1]?.does}: ${what}`,
    );
  }

  /** True if a fault could have lost or delayed a task since `sinceMs`, by default since the worker was spawned. */
  #mayTaskHaveBeenLost({ client, atMs, process }: OverloadedWorker, sinceMs = atMs): boolean {
    const [here, there] = [client.node.id, nodeOfPid(process.pid)];
    if (here !== there)
      return this.#simulatedApplications.deliveryChecker.mayHaveBeenLost(here, there, sinceMs);
    const { world } = this.#simulationRecord;
    return (
      client.member.state !== "running" ||
      this.#simulationRecord.wasAffectedByFault(sinceMs, world.nowMs, [client.member.name])
    );
  }
}
