import { CallCircleError, TimeoutError } from "../../../../src/kernel/errors/errors.ts";
import { nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import { isLostCall } from "../../../../src/runtime/calls/lost-calls.ts";
import type { PlannedOperation } from "../../plans/plan.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import { shouldHandlerThrowOnMessage, type TestApp } from "../test-app.ts";
import type { TestAppRunner } from "../test-app-runner.ts";
import type { NumberedMessage } from "./numbered-message.ts";

type OperationOfKind<K extends PlannedOperation["kind"]> = Extract<PlannedOperation, { kind: K }>;

/** Runs and checks the messaging operations: send, call, publish and multicall. */
export class MessagingOperationRunner {
  readonly #runRecorder: SimulationRecorder;
  readonly #testApps: TestAppRunner;

  constructor(record: SimulationRecorder, programs: TestAppRunner) {
    this.#runRecorder = record;
    this.#testApps = programs;
  }

  sendOrCall(program: TestApp, { process, how, to }: OperationOfKind<"say">): void {
    const { deliveryChecker: delivery, promiseTracker: promises } = this.#testApps;
    const { node, simulatedNode } = program;
    const from = program.processes[process]?.pid;
    if (from === undefined) return;
    const pid =
      "name" in to
        ? node.names.whereis(to.name)?.pid
        : this.#testApps.appAtNodeIndex(to.owner)?.processes[to.process]?.pid;
    if (pid === undefined || pid === from) return;
    const numbered = delivery.createNextMessage(from);
    delivery.recordGroupsOfSender(numbered, node.groups.groupsOf(from));
    const address = "name" in to ? to : pid;
    if (how === "send") {
      this.#runRecorder.recordTraceEvent(from, `sends ${numbered.number} to ${pid}`, "input");
      this.#trySend(() => node.send(address, numbered, { from })) &&
        this.#expectDelivery(program, numbered, pid);
      return;
    }
    const { nowMs } = this.#runRecorder.cluster;
    promises.trackPromise(
      simulatedNode,
      `call ${numbered.number} of ${from}`,
      node.call(address, numbered, { from }),
      {
        result: (value) => {
          if (value !== numbered.number || shouldHandlerThrowOnMessage(numbered.number))
            this.#runRecorder.reportViolation(
              "a call returns its handler's result",
              `${numbered.number}: ${value}`,
            );
          this.#runRecorder.recordCoverage("a call is answered");
        },
        error: (error) => {
          const { code, message } = error;
          // A name may have moved to another node meanwhile.
          if (isLostCall(error) && address === pid) delivery.checkLostCall(node.id, pid, nowMs);
          if (code === "CALL_FAILED" && !shouldHandlerThrowOnMessage(numbered.number))
            this.#runRecorder.reportViolation(
              "a call fails only if its handler throws",
              `${numbered.number}: ${message}`,
            );
        },
      },
    );
  }

  publish(program: TestApp, { process, group }: OperationOfKind<"publish">): void {
    const { node } = program;
    const from = program.processes[process]?.pid;
    if (from === undefined) return;
    const numbered = this.#testApps.deliveryChecker.createNextMessage(from);
    this.#testApps.deliveryChecker.recordGroupsOfSender(numbered, node.groups.groupsOf(from));
    const all = node.groups.members(group).map(({ pid }) => pid);
    const except = numbered.number % 5 === 2 ? all[numbered.number % all.length] : undefined;
    const only = numbered.number % 5 === 4 ? "local" : undefined;
    const isRecipient = (pid: Pid): boolean =>
      pid !== except && (only === undefined || nodeOfPid(pid) === node.id);
    const members = all.filter(isRecipient);
    this.#runRecorder.recordTraceEvent(
      from,
      `publishes ${numbered.number} to ${group}: ${members.join()}`,
      "input",
    );
    let count = 0;
    if (!this.#trySend(() => (count = node.groups.publish(group, numbered, { from, except, only })))) return;
    for (const pid of all)
      if (!isRecipient(pid)) this.#testApps.deliveryChecker.expectNotDelivered(numbered, pid);
    if (count !== members.length)
      this.#runRecorder.reportViolation(
        "a publish targets every member",
        `${count} of ${members.length} in ${group}`,
      );
    for (const pid of members) this.#expectDelivery(program, numbered, pid, group);
    if (count > 1) this.#runRecorder.recordCoverage("a publish has several recipients");
  }

  /** Calls all members of a group, and checks that each has its own reply or failure. */
  callAllGroupMembers(
    { node, simulatedNode, processes }: TestApp,
    { process, group }: OperationOfKind<"askAll">,
  ): void {
    const from = processes[process]?.pid;
    if (from === undefined) return;
    const numbered = this.#testApps.deliveryChecker.createNextMessage(from);
    const members = node.groups.members(group).map(({ pid }) => pid);
    // A process that calls its own group would deadlock.
    if (members.includes(from)) return;
    this.#testApps.promiseTracker.trackPromise(
      simulatedNode,
      `askAll ${numbered.number} of ${from}`,
      node.multicall<number>({ group }, numbered, { from }),
      {
        result: ({ replies, failures }) => {
          const outcomes = [...replies.map(({ pid }) => pid), ...failures.map(({ to }) => to)];
          if (outcomes.length !== members.length || members.some((pid) => !outcomes.includes(pid)))
            this.#runRecorder.reportViolation(
              "a multicall has an outcome per target",
              `${outcomes.join()} of ${members.join()}`,
            );
          if (
            replies.some(
              ({ value }) => value !== numbered.number || shouldHandlerThrowOnMessage(numbered.number),
            )
          )
            this.#runRecorder.reportViolation(
              "a call returns its handler's result",
              `${numbered.number} in ${group}`,
            );
          if (replies.length > 1) this.#runRecorder.recordCoverage("a multicall gets several replies");
        },
      },
    );
  }

  /** Calls a list of pids, and checks that running processes reply and exited ones fail, each under its own address. */
  callProcesses(
    { node, simulatedNode, processes }: TestApp,
    { process, to }: OperationOfKind<"askThese">,
  ): void {
    const from = processes[process]?.pid;
    const addresses = to.flatMap(({ former, owner, process: index }) => {
      const program = this.#testApps.appAtNodeIndex(owner);
      const pid =
        program && (former ? this.#testApps.lastExitedPid(program, index) : program.processes[index]?.pid);
      return pid === undefined || pid === from ? [] : [pid];
    });
    if (from === undefined || new Set(addresses).size !== addresses.length) return;
    const { callTimeoutChecker, deliveryChecker: delivery, promiseTracker: promises } = this.#testApps;
    const numbered = delivery.createNextMessage(from);
    const { nowMs } = this.#runRecorder.cluster;
    const wasKnown = new Set(node.nodes().map(({ id }) => id));
    const wasRunning = new Set(addresses.filter((pid) => this.#testApps.isProcessRunning(pid)));
    promises.trackPromise(
      simulatedNode,
      `askThese ${numbered.number} of ${from}`,
      node.multicall<number>(addresses, numbered, { from }),
      {
        result: ({ replies, failures }) => {
          const failed = failures.map((failure) => failure.to);
          const outcomes = [...replies.map(({ pid }) => pid), ...failed];
          if (outcomes.toSorted().join() !== addresses.toSorted().join())
            this.#runRecorder.reportViolation(
              "a multicall has an outcome per target",
              `${outcomes.join()} of ${addresses.join()}`,
            );
          if (replies.length > 0 && failures.length > 0)
            this.#runRecorder.recordCoverage("a multicall partly fails");
          for (const pid of addresses) {
            const error = failures.find((failure) => failure.to === pid)?.error;
            const mayFail =
              (error instanceof TimeoutError &&
                callTimeoutChecker.wasCalleeBusy(pid, nowMs, error.timeoutMs)) ||
              // Both processes are in long handlers, and each has a call open to the other.
              (error instanceof CallCircleError &&
                [pid, from].every((each) => callTimeoutChecker.wasCalleeBusy(each, nowMs, 0))) ||
              shouldHandlerThrowOnMessage(numbered.number) ||
              !this.#testApps.isProcessRunning(pid) ||
              !wasKnown.has(nodeOfPid(pid)) ||
              delivery.mayLackReply(node.id, nodeOfPid(pid), nowMs);
            if (failed.includes(pid) ? !mayFail : !wasRunning.has(pid))
              this.#runRecorder.reportViolation(
                "exactly the running targets reply",
                `${pid} to ${numbered.number} of ${from}`,
              );
          }
        },
      },
    );
  }

  /** Expects delivery only if the receiver's node is known. A message to an unknown node may be dropped. */
  #expectDelivery({ node }: TestApp, numbered: NumberedMessage, to: Pid, group?: string): void {
    if (node.nodes().some(({ id }) => id === nodeOfPid(to)))
      this.#testApps.deliveryChecker.expectDelivery(numbered, to, group);
  }

  #trySend(run: () => void): boolean {
    try {
      run();
      return true;
    } catch (error) {
      this.#runRecorder.reportViolation("a send does not throw", String(error));
      return false;
    }
  }
}
