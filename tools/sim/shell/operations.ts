import { LimitExceededError } from "../../../src/kernel/errors.ts";
import { nodeOfPid } from "../../../src/kernel/ids.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { Operation } from "../plan.ts";
import { checkDuplicateNodeName } from "./duplicate-node-names.ts";
import { MultipleWatchersChecker } from "./extra-watchers.ts";
import { NameAndGroupLookupChecker } from "./lookups.ts";
import { MessagingOperations } from "./messaging.ts";
import { MetadataUpdateChecker } from "./metadata-updates.ts";
import { ProcessMonitorChecker } from "./monitors.ts";
import { NameLockChecker } from "./name-claims.ts";
import { OverloadedWorkerChecker } from "./overloaded-workers.ts";
import { PresenceChecker } from "./presences.ts";
import { exhaustNodeResourceLimits } from "./rejected-operations.ts";
import { SecondNamespaceOperations } from "./second-scope.ts";
import type { SimulatedProgram } from "./simulated-program.ts";
import type { SimulatedApplications } from "./simulated-programs.ts";
import { nodeIndexOf, type SimulationRecord } from "./simulation-record.ts";
import { WriteVisibilityChecker } from "./write-visibility-checker.ts";

type OperationOfKind<K extends Operation["kind"]> = Extract<Operation, { kind: K }>;

/** Runs the plan's operations through the public API. Skips operations whose node is not running. */
export class OperationRunner {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: SimulatedApplications;
  readonly #monitorChecker: ProcessMonitorChecker;
  readonly #messagingOperations: MessagingOperations;
  readonly #writeVisibilityChecker: WriteVisibilityChecker;
  readonly #lookupChecker: NameAndGroupLookupChecker;
  readonly #multipleWatchersChecker: MultipleWatchersChecker;
  readonly #secondNamespaceOperations: SecondNamespaceOperations;
  readonly #metadataUpdates: MetadataUpdateChecker;
  readonly #workerChecker: OverloadedWorkerChecker;
  readonly #presenceChecker: PresenceChecker;
  readonly #nameLockChecker: NameLockChecker;
  /** The kinds of requests that were made for a name. */
  readonly #requestKindsByName = new Map<string, Set<string>>();

  constructor(record: SimulationRecord, programs: SimulatedApplications) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
    this.#monitorChecker = new ProcessMonitorChecker(record, programs);
    this.#messagingOperations = new MessagingOperations(record, programs);
    this.#writeVisibilityChecker = new WriteVisibilityChecker(record, programs);
    this.#lookupChecker = new NameAndGroupLookupChecker(record, programs);
    this.#multipleWatchersChecker = new MultipleWatchersChecker(record, programs.exitReasons);
    this.#secondNamespaceOperations = new SecondNamespaceOperations(record, programs, this.#monitorChecker);
    this.#metadataUpdates = new MetadataUpdateChecker(record);
    this.#nameLockChecker = new NameLockChecker(record, programs);
    this.#presenceChecker = new PresenceChecker(record, programs);
    this.#workerChecker = new OverloadedWorkerChecker(record, programs, this.#monitorChecker);
  }

  run(operation: Operation): void {
    const program = this.#simulatedApplications.programAt(operation.node);
    // A paused node runs no operations.
    if (program === undefined || program.member.clock.isPaused) return;
    const times = "times" in operation ? operation.times : 1;
    for (let count = 0; count < times; count += 1) this.#runOperation(program, operation);
  }

  #runOperation(program: SimulatedProgram, operation: Operation): void {
    switch (operation.kind) {
      case "register":
      case "takeover":
      case "transfer":
      case "unregister":
      case "update":
        this.#runNameOperation(program, operation);
        return;
      case "exit":
        this.#simulatedApplications.exit(program, operation.process);
        return;
      case "join":
      case "leave":
        this.#joinOrLeaveGroup(program, operation);
        return;
      case "crowd":
        for (let index = 0; index < operation.groups; index += 1)
          this.#joinOrLeaveGroup(program, { ...operation, kind: "join", group: `crowd ${index}`, meta: 0 });
        return;
      case "updateMember":
        this.#updateGroupMember(program, operation);
        return;
      case "monitor":
      case "monitorNode":
      case "monitorHolder":
        this.#monitorChecker.startMonitor(program, operation);
        return;
      case "say":
        this.#messagingOperations.sendOrCall(program, operation);
        return;
      case "ask":
        this.#simulatedApplications.callTimeoutChecker.call(program, operation);
        return;
      case "askAll":
        this.#messagingOperations.callGroup(program, operation);
        return;
      case "await":
        this.#writeVisibilityChecker.waitUntilWritesAreVisible(program, operation);
        return;
      case "waitFor":
        this.#lookupChecker.waitForName(program, operation);
        return;
      case "pick":
        this.#lookupChecker.pickGroupMember(program, operation);
        return;
      case "look":
        this.#multipleWatchersChecker.openWatcher(program, operation);
        return;
      case "aside":
        this.#secondNamespaceOperations.run(program, operation);
        return;
      case "bulk":
        this.#writeLargeMetadata(program, operation);
        return;
      case "present":
      case "subscribe":
      case "unsubscribe":
      case "broadcast":
        this.#runTopicOperation(program, operation);
        return;
      case "publish":
        this.#messagingOperations.publish(program, operation);
        return;
      default:
        this.#runOperationForRarelyUsedOption(program, operation);
    }
  }

  /** Runs the operations that exercise rarely used options. */
  #runOperationForRarelyUsedOption(
    program: SimulatedProgram,
    operation: OperationOfKind<"namesake" | "useUp" | "work" | "claim" | "askThese">,
  ): void {
    switch (operation.kind) {
      case "namesake":
        checkDuplicateNodeName(this.#simulationRecord, program);
        return;
      case "useUp":
        // Only odd-numbered nodes have limits low enough to exhaust.
        if (nodeIndexOf(program.member.name) % 2 === 1)
          exhaustNodeResourceLimits(this.#simulationRecord, program);
        return;
      case "work":
        this.#workerChecker.startWorker(program, operation);
        return;
      case "claim":
        this.#nameLockChecker.requestNameLock(program, operation);
        return;
      case "askThese":
        this.#messagingOperations.callPids(program, operation);
        return;
    }
  }

  #runTopicOperation(
    program: SimulatedProgram,
    operation: OperationOfKind<"present" | "subscribe" | "unsubscribe" | "broadcast">,
  ): void {
    const { pubSubChecker: topics } = this.#simulatedApplications;
    switch (operation.kind) {
      case "present":
        this.#presenceChecker.run(program, operation);
        return;
      case "subscribe":
        topics.subscribe(program, operation);
        return;
      case "unsubscribe":
        topics.unsubscribe(program, operation);
        return;
      case "broadcast": {
        const to =
          operation.to === undefined
            ? undefined
            : this.#simulatedApplications.programAt(operation.to)?.node.id;
        topics.broadcast(program, operation, to);
        return;
      }
    }
  }

  /** Runs the final checks on monitors, watches, updates, workers and claims, once the cluster is quiescent. */
  checkAtEndOfRun(): void {
    this.#monitorChecker.checkAtEndOfRun();
    this.#multipleWatchersChecker.checkAtEndOfRun(this.#simulatedApplications.allPrograms);
    for (const { filteredWatches } of this.#simulatedApplications.allPrograms)
      filteredWatches.checkAtEndOfRun();
    this.#metadataUpdates.checkAtEndOfRun(this.#simulatedApplications.allPrograms);
    this.#workerChecker.checkAtEndOfRun();
    this.#nameLockChecker.checkAtEndOfRun();
  }

  #runNameOperation(
    { node, member }: SimulatedProgram,
    operation: OperationOfKind<"register" | "takeover" | "transfer" | "unregister" | "update">,
  ): void {
    const { promiseTracker: promises } = this.#simulatedApplications;
    const { kind, name } = operation;
    const { names } = node;
    const what = `${kind} ${name}`;
    this.#recordRequestKind(name, kind);
    if (kind === "unregister") {
      const { of } = operation;
      const only = of && this.#simulatedApplications.programAt(of.owner)?.processes[of.process]?.pid;
      if (of !== undefined && only === undefined) return;
      const released = this.#writeVisibilityChecker.recordNameRelease(member, names.whereis(name));
      const isDone = names.unregister(name, { pid: only });
      promises.trackPromise(member, only === undefined ? what : `${what} of ${only}`, isDone, {
        result: released,
      });
      return;
    }
    if (kind === "update") {
      promises.trackPromise(member, what, ...this.#metadataUpdates.update(names, name));
      return;
    }
    const pid = this.#simulatedApplications.programAt(operation.owner)?.processes[operation.process]?.pid;
    if (pid === undefined) return;
    const label = `${what} ${pid}`;
    const { onGranted, resolve } = this.#simulatedApplications.conflictResolverChecker.chooseResolver(
      member,
      name,
      pid,
      kind,
    );
    const result = (registration: Registration): void => {
      onGranted();
      if (registration.name !== name || registration.pid !== pid)
        this.#simulationRecord.fail("a registration matches its request", `${label}: ${registration.pid}`);
      this.#simulationRecord.recordCoverage(`done: ${kind}`);
      if (nodeOfPid(pid) !== node.id) {
        this.#simulationRecord.recordCoverage(`${kind} for a process of another node`);
        this.#writeVisibilityChecker.recordRemoteRegistration(member, registration);
      }
      // The name may have been granted while its node was stopping.
      if (member.state !== "running") return;
      // The process may have exited before its registration was answered.
      if (!this.#simulatedApplications.isRunning(pid)) return;
      const seen = names.whereis(name)?.pid;
      if (
        this.#simulationRecord.isLossless &&
        this.#nameHadOnlyRegisterRequests(name) &&
        seen !== undefined &&
        seen !== pid
      )
        this.#simulationRecord.fail(
          "a caller reads its own writes",
          `${name} is ${seen} on ${member.name}, not ${pid}`,
        );
    };
    if (kind === "transfer") promises.trackPromise(member, label, names.transfer(name, pid), { result });
    else if (kind === "takeover")
      promises.trackPromise(member, label, names.reregister(name, pid, { resolve }), { result });
    else promises.trackPromise(member, label, names.register(name, pid, { resolve }), { result });
  }

  #joinOrLeaveGroup(
    { node, member, processes }: SimulatedProgram,
    operation: OperationOfKind<"join" | "leave">,
  ): void {
    const process = processes[operation.process];
    if (process === undefined || process.signal.aborted) return;
    const { group } = operation;
    const others = (operation.with ?? []).map((number) => processes[number]);
    const all = [process, ...others.filter((each) => each?.signal.aborted === false)] as (typeof process)[];
    const joins = () => node.groups.localMembers(group).find(({ pid }) => pid === process.pid)?.joins ?? 0;
    const before = joins();
    const times = all.filter((each) => each === process).length;
    if (operation.kind === "join") node.groups.join(group, all, { meta: operation.meta });
    else {
      node.groups.leave(group, all);
      for (const each of all) this.#simulatedApplications.deliveryChecker.recordGroupLeave(group, each.pid);
    }
    const expected = operation.kind === "join" ? before + times : Math.max(0, before - times);
    this.#simulationRecord.recordObservation(member.name, `${operation.kind} ${group}: ${expected}`);
    if (expected > 1) this.#simulationRecord.recordCoverage("a process joined a group more than once");
    if (joins() !== expected)
      this.#simulationRecord.fail(
        "joins are counted",
        `${group} ${process.pid}: ${joins()}, expected ${expected}`,
      );
  }

  /** Writes an entry with large metadata. It must either replicate to all nodes or be rejected at once. */
  #writeLargeMetadata(
    { node, member, processes }: SimulatedProgram,
    { process, as, of, bytes }: OperationOfKind<"bulk">,
  ): void {
    const holder = processes[process];
    if (holder === undefined || holder.signal.aborted) return;
    const meta = "m".repeat(bytes);
    if (as === "name") {
      this.#simulatedApplications.promiseTracker.trackPromise(
        member,
        `bulk ${of}`,
        node.names.register(of, holder, { meta }),
      );
      return;
    }
    try {
      node.groups.join(of, holder, { meta });
      this.#simulationRecord.recordCoverage("done: bulk");
    } catch (error) {
      if (!(error instanceof LimitExceededError)) throw error;
      this.#simulationRecord.recordCoverage("bulk fails: LIMIT_EXCEEDED");
    }
  }

  #updateGroupMember(
    { node, processes }: SimulatedProgram,
    { group, process, meta }: OperationOfKind<"updateMember">,
  ): void {
    const pid = processes[process]?.pid;
    const member = node.groups.localMembers(group).find((each) => each.pid === pid);
    if (member !== undefined) node.groups.update(group, member.pid, () => meta);
  }

  #recordRequestKind(name: string, kind: string): void {
    const kinds = this.#requestKindsByName.get(name);
    if (kinds === undefined) this.#requestKindsByName.set(name, new Set([kind]));
    else kinds.add(kind);
  }

  #nameHadOnlyRegisterRequests(name: string): boolean {
    return [...(this.#requestKindsByName.get(name) ?? [])].every((kind) => kind === "register");
  }
}
