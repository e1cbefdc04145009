import { TimeoutError } from "../../../src/kernel/errors.ts";
import { nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { Operation } from "../plan.ts";
import type { NumberedMessage } from "./numbered-message.ts";
import { type SimulatedProgram, shouldHandlerThrowOnMessage } from "./simulated-program.ts";
import type { SimulatedApplications } from "./simulated-programs.ts";
import type { SimulationRecord } from "./simulation-record.ts";

type OperationOfKind<K extends Operation["kind"]> = Extract<Operation, { kind: K }>;

/** Runs and checks the messaging operations: send, call, publish and multicall. */
export class MessagingOperations {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: SimulatedApplications;

  constructor(record: SimulationRecord, programs: SimulatedApplications) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
  }

  sendOrCall(program: SimulatedProgram, { process, how, to }: OperationOfKind<"say">): void {
    const { deliveryChecker: delivery, promiseTracker: promises } = this.#simulatedApplications;
    const { node, member } = program;
    const from = program.processes[process]?.pid;
    if (from === undefined) return;
    const pid =
      "name" in to
        ? node.names.whereis(to.name)?.pid
        : this.#simulatedApplications.programAt(to.owner)?.processes[to.process]?.pid;
    if (pid === undefined || pid === from) return;
    const numbered = delivery.nextMessage(from);
    delivery.recordSenderGroups(numbered, node.groups.groupsOf(from));
    const address = "name" in to ? to : pid;
    if (how === "send") {
      this.#simulationRecord.recordObservation(from, `sends ${numbered.number} to ${pid}`, "input");
      this.#trySend(() => node.send(address, numbered, { from })) &&
        this.#expectDelivery(program, numbered, pid);
      return;
    }
    promises.trackPromise(
      member,
      `call ${numbered.number} of ${from}`,
      node.call(address, numbered, { from }),
      {
        result: (value) => {
          if (value !== numbered.number || shouldHandlerThrowOnMessage(numbered.number))
            this.#simulationRecord.fail(
              "a call returns its handler's result",
              `${numbered.number}: ${value}`,
            );
          this.#simulationRecord.recordCoverage("a call is answered");
        },
        error: ({ code, message }) => {
          if (code === "CALL_FAILED" && !shouldHandlerThrowOnMessage(numbered.number))
            this.#simulationRecord.fail(
              "a call fails only if its handler throws",
              `${numbered.number}: ${message}`,
            );
        },
      },
    );
  }

  publish(program: SimulatedProgram, { process, group }: OperationOfKind<"publish">): void {
    const { node } = program;
    const from = program.processes[process]?.pid;
    if (from === undefined) return;
    const numbered = this.#simulatedApplications.deliveryChecker.nextMessage(from);
    this.#simulatedApplications.deliveryChecker.recordSenderGroups(numbered, node.groups.groupsOf(from));
    const all = node.groups.members(group).map(({ pid }) => pid);
    const except = numbered.number % 5 === 2 ? all[numbered.number % all.length] : undefined;
    const only = numbered.number % 5 === 4 ? "local" : undefined;
    const isRecipient = (pid: Pid): boolean =>
      pid !== except && (only === undefined || nodeOfPid(pid) === node.id);
    const members = all.filter(isRecipient);
    this.#simulationRecord.recordObservation(
      from,
      `publishes ${numbered.number} to ${group}: ${members.join()}`,
      "input",
    );
    let count = 0;
    if (!this.#trySend(() => (count = node.groups.publish(group, numbered, { from, except, only })))) return;
    for (const pid of all)
      if (!isRecipient(pid)) this.#simulatedApplications.deliveryChecker.expectNotDelivered(numbered, pid);
    if (count !== members.length)
      this.#simulationRecord.fail(
        "a publish targets every member",
        `${count} of ${members.length} in ${group}`,
      );
    for (const pid of members) this.#expectDelivery(program, numbered, pid, group);
    if (count > 1) this.#simulationRecord.recordCoverage("a publish has several recipients");
  }

  /** Calls all members of a group, and checks that each has its own reply or failure. */
  callGroup(
    { node, member, processes }: SimulatedProgram,
    { process, group }: OperationOfKind<"askAll">,
  ): void {
    const from = processes[process]?.pid;
    if (from === undefined) return;
    const numbered = this.#simulatedApplications.deliveryChecker.nextMessage(from);
    const members = node.groups.members(group).map(({ pid }) => pid);
    // A process that calls its own group would deadlock.
    if (members.includes(from)) return;
    this.#simulatedApplications.promiseTracker.trackPromise(
      member,
      `askAll ${numbered.number} of ${from}`,
      node.multicall<number>({ group }, numbered, { from }),
      {
        result: ({ replies, failures }) => {
          const outcomes = [...replies.map(({ pid }) => pid), ...failures.map(({ to }) => to)];
          if (outcomes.length !== members.length || members.some((pid) => !outcomes.includes(pid)))
            this.#simulationRecord.fail(
              "a multicall has an outcome per target",
              `${outcomes.join()} of ${members.join()}`,
            );
          if (
            replies.some(
              ({ value }) => value !== numbered.number || shouldHandlerThrowOnMessage(numbered.number),
            )
          )
            this.#simulationRecord.fail(
              "a call returns its handler's result",
              `${numbered.number} in ${group}`,
            );
          if (replies.length > 1) this.#simulationRecord.recordCoverage("a multicall gets several replies");
        },
      },
    );
  }

  /** Calls a list of pids, and checks that running processes reply and exited ones fail, each under its own address. */
  callPids(
    { node, member, processes }: SimulatedProgram,
    { process, to }: OperationOfKind<"askThese">,
  ): void {
    const from = processes[process]?.pid;
    const addresses = to.flatMap(({ former, owner, process: index }) => {
      const program = this.#simulatedApplications.programAt(owner);
      const pid =
        program &&
        (former
          ? this.#simulatedApplications.lastExitedPidAtIndex(program, index)
          : program.processes[index]?.pid);
      return pid === undefined || pid === from ? [] : [pid];
    });
    if (from === undefined || new Set(addresses).size !== addresses.length) return;
    const { deliveryChecker: delivery, promiseTracker: promises } = this.#simulatedApplications;
    const numbered = delivery.nextMessage(from);
    const { nowMs } = this.#simulationRecord.world;
    const wasRunning = new Set(addresses.filter((pid) => this.#simulatedApplications.isRunning(pid)));
    promises.trackPromise(
      member,
      `askThese ${numbered.number} of ${from}`,
      node.multicall<number>(addresses, numbered, { from }),
      {
        result: ({ replies, failures }) => {
          const failed = failures.map((failure) => failure.to);
          const outcomes = [...replies.map(({ pid }) => pid), ...failed];
          if (outcomes.toSorted().join() !== addresses.toSorted().join())
            this.#simulationRecord.fail(
              "a multicall has an outcome per target",
              `${outcomes.join()} of ${addresses.join()}`,
            );
          if (replies.length > 0 && failures.length > 0)
            this.#simulationRecord.recordCoverage("a multicall partly fails");
          for (const pid of addresses) {
            const timeout = failures.find((failure) => failure.to === pid)?.error;
            const mayFail =
              (timeout instanceof TimeoutError &&
                this.#simulatedApplications.callTimeoutChecker.wasCalleeBusy(
                  pid,
                  nowMs,
                  timeout.timeoutMs,
                )) ||
              shouldHandlerThrowOnMessage(numbered.number) ||
              !this.#simulatedApplications.isRunning(pid) ||
              delivery.mayHaveBeenLost(node.id, nodeOfPid(pid), nowMs) ||
              // A reply is lost while the caller is disconnected.
              this.#simulationRecord.wasAffectedByFault(nowMs, this.#simulationRecord.world.nowMs, [
                member.name,
              ]);
            if (failed.includes(pid) ? !mayFail : !wasRunning.has(pid))
              this.#simulationRecord.fail(
                "exactly the running targets reply",
                `${pid} to ${numbered.number} of ${from}`,
              );
          }
        },
      },
    );
  }

  /** Expects delivery only if the receiver's node is known. A message to an unknown node may be dropped. */
  #expectDelivery({ node }: SimulatedProgram, numbered: NumberedMessage, to: Pid, group?: string): void {
    if (node.nodes().some(({ id }) => id === nodeOfPid(to)))
      this.#simulatedApplications.deliveryChecker.expectDelivery(numbered, to, group);
  }

  #trySend(run: () => void): boolean {
    try {
      run();
      return true;
    } catch (error) {
      this.#simulationRecord.fail("a send does not throw", String(error));
      return false;
    }
  }
}
