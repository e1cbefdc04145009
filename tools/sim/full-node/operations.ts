import { LimitExceededError } from "../../../src/kernel/errors/errors.ts";
import { nodeOfPid } from "../../../src/kernel/ids.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { PlannedOperation } from "../plans/plan.ts";
import { MessagingOperationRunner } from "./messaging/messaging.ts";
import { OverloadedWorkerChecker } from "./messaging/overloaded-workers.ts";
import { DistributedLockChecker } from "./names/distributed-locks.ts";
import { ProcessLookupChecker } from "./names/lookups.ts";
import { MetadataUpdateChecker } from "./names/metadata-updates.ts";
import { NamespacedOperationRunner } from "./names/second-namespace.ts";
import { WriteVisibilityChecker } from "./names/write-visibility-checker.ts";
import { checkDuplicateNodeIsRejected } from "./nodes/duplicate-node-names.ts";
import { exceedResourceLimits } from "./rejected-operations.ts";
import { nodeIndexOf, type SimulationRecorder } from "./simulation-recorder.ts";
import type { TestApp } from "./test-app.ts";
import type { TestAppRunner } from "./test-app-runner.ts";
import { PresenceReaderChecker } from "./topics/presence-readers.ts";
import { PresenceChecker } from "./topics/presences.ts";
import { ConcurrentWatchersChecker } from "./watches/concurrent-watchers.ts";
import { ProcessMonitorChecker } from "./watches/process-monitors.ts";

type OperationOfKind<K extends PlannedOperation["kind"]> = Extract<PlannedOperation, { kind: K }>;

/** Runs the plan's operations through the public API. Skips operations whose node is not running. */
export class OperationRunner {
  readonly #runRecorder: SimulationRecorder;
  readonly #testApps: TestAppRunner;
  readonly #monitorChecker: ProcessMonitorChecker;
  readonly #messagingRunner: MessagingOperationRunner;
  readonly #writeVisibilityChecker: WriteVisibilityChecker;
  readonly #lookupChecker: ProcessLookupChecker;
  readonly #watchersChecker: ConcurrentWatchersChecker;
  readonly #namespaceRunner: NamespacedOperationRunner;
  readonly #metadataUpdateChecker: MetadataUpdateChecker;
  readonly #overloadedWorkerChecker: OverloadedWorkerChecker;
  readonly #presenceChecker: PresenceChecker;
  readonly #presenceReaderChecker: PresenceReaderChecker;
  readonly #lockChecker: DistributedLockChecker;
  /** The kinds of requests that were made for a name. */
  readonly #registryRequestKindsByName = new Map<string, Set<string>>();

  constructor(record: SimulationRecorder, programs: TestAppRunner) {
    this.#runRecorder = record;
    this.#testApps = programs;
    this.#monitorChecker = new ProcessMonitorChecker(record, programs);
    this.#messagingRunner = new MessagingOperationRunner(record, programs);
    this.#presenceReaderChecker = new PresenceReaderChecker(record, programs);
    this.#writeVisibilityChecker = new WriteVisibilityChecker(record, programs, this.#presenceReaderChecker);
    this.#lookupChecker = new ProcessLookupChecker(record, programs);
    this.#watchersChecker = new ConcurrentWatchersChecker(record, programs.exitReasonChecker);
    this.#namespaceRunner = new NamespacedOperationRunner(record, programs, this.#monitorChecker);
    this.#metadataUpdateChecker = new MetadataUpdateChecker(record);
    this.#lockChecker = new DistributedLockChecker(record, programs);
    this.#presenceChecker = new PresenceChecker(record, programs);
    this.#overloadedWorkerChecker = new OverloadedWorkerChecker(record, programs, this.#monitorChecker);
  }

  run(operation: PlannedOperation): void {
    const program = this.#testApps.appAtNodeIndex(operation.node);
    // A paused node runs no operations.
    if (program === undefined || program.simulatedNode.clock.isPaused) return;
    const times = "times" in operation ? operation.times : 1;
    for (let count = 0; count < times; count += 1) this.#runOperation(program, operation);
  }

  #runOperation(program: TestApp, operation: PlannedOperation): void {
    switch (operation.kind) {
      case "register":
      case "takeover":
      case "transfer":
      case "unregister":
      case "update":
        this.#runNameRegistryOperation(program, operation);
        return;
      case "exit":
        this.#testApps.exitAndRespawnProcess(program, operation.process);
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
        this.#messagingRunner.sendOrCall(program, operation);
        return;
      case "ask":
        this.#testApps.callTimeoutChecker.startCallWithTimeout(program, operation);
        return;
      case "askAll":
        this.#messagingRunner.callAllGroupMembers(program, operation);
        return;
      case "await":
        this.#writeVisibilityChecker.waitForReplication(program, operation);
        return;
      case "waitFor":
        this.#lookupChecker.waitForNameRegistration(program, operation);
        return;
      case "pick":
        this.#lookupChecker.pickGroupMember(program, operation);
        return;
      case "look":
        this.#watchersChecker.openWatcher(program, operation);
        return;
      case "aside":
        this.#namespaceRunner.run(program, operation);
        return;
      case "bulk":
        this.#writeLargeMetadata(program, operation);
        return;
      case "publish":
        this.#messagingRunner.publish(program, operation);
        return;
      case "namesake":
      case "useUp":
      case "work":
      case "claim":
      case "askThese":
        this.#runEdgeCaseOperation(program, operation);
        return;
      default:
        this.#runPubSubOperation(program, operation);
    }
  }

  /** Runs the operations that exercise rarely used options. */
  #runEdgeCaseOperation(
    program: TestApp,
    operation: OperationOfKind<"namesake" | "useUp" | "work" | "claim" | "askThese">,
  ): void {
    switch (operation.kind) {
      case "namesake":
        checkDuplicateNodeIsRejected(this.#runRecorder, program);
        return;
      case "useUp":
        // Only odd-numbered nodes have limits low enough to exhaust.
        if (nodeIndexOf(program.simulatedNode.name) % 2 === 1)
          exceedResourceLimits(this.#runRecorder, program);
        return;
      case "work":
        this.#overloadedWorkerChecker.startWorker(program, operation);
        return;
      case "claim":
        this.#lockChecker.requestLock(program, operation);
        return;
      case "askThese":
        this.#messagingRunner.callProcesses(program, operation);
        return;
    }
  }

  #runPubSubOperation(
    program: TestApp,
    operation: OperationOfKind<
      "present" | "throng" | "fetch" | "watchTopic" | "subscribe" | "unsubscribe" | "broadcast"
    >,
  ): void {
    const { pubSubChecker: topics } = this.#testApps;
    switch (operation.kind) {
      case "present":
        this.#presenceChecker.run(program, operation);
        return;
      case "throng":
        this.#presenceChecker.spawnThrong(program, operation);
        return;
      case "fetch":
        this.#presenceReaderChecker.fetch(program, operation);
        return;
      case "watchTopic":
        this.#presenceReaderChecker.watch(program, operation);
        return;
      case "subscribe":
        topics.subscribe(program, operation);
        return;
      case "unsubscribe":
        topics.unsubscribe(program, operation);
        return;
      case "broadcast": {
        const to =
          operation.to === undefined ? undefined : this.#testApps.appAtNodeIndex(operation.to)?.node.id;
        topics.broadcast(program, operation, to);
        return;
      }
    }
  }

  /** Runs the final checks on monitors, watches, updates, workers and claims, once the cluster is quiescent. */
  checkAtEndOfRun(): void {
    this.#monitorChecker.checkAtEndOfRun();
    this.#presenceReaderChecker.checkAtEndOfRun();
    this.#watchersChecker.checkAtEndOfRun(this.#testApps.runningApps);
    for (const { filteredWatchChecker } of this.#testApps.runningApps) filteredWatchChecker.checkAtEndOfRun();
    this.#metadataUpdateChecker.checkAtEndOfRun(this.#testApps.runningApps);
    this.#overloadedWorkerChecker.checkAtEndOfRun();
    this.#lockChecker.checkAtEndOfRun();
  }

  #runNameRegistryOperation(
    { node, simulatedNode }: TestApp,
    operation: OperationOfKind<"register" | "takeover" | "transfer" | "unregister" | "update">,
  ): void {
    const { promiseTracker: promises } = this.#testApps;
    const { kind, name } = operation;
    const { names } = node;
    const what = `${kind} ${name}`;
    this.#recordRegistryRequestKind(name, kind);
    if (kind === "unregister") {
      const { of } = operation;
      const only = of && this.#testApps.appAtNodeIndex(of.owner)?.processes[of.process]?.pid;
      if (of !== undefined && only === undefined) return;
      const released = this.#writeVisibilityChecker.recordUnregisterRequest(
        simulatedNode,
        names.whereis(name),
      );
      const isDone = names.unregister(name, { pid: only });
      promises.trackPromise(simulatedNode, only === undefined ? what : `${what} of ${only}`, isDone, {
        result: released,
      });
      return;
    }
    if (kind === "update") {
      const [updated, handlers] = this.#metadataUpdateChecker.updateMetadata(names, name);
      promises.trackPromise(simulatedNode, what, updated, handlers);
      updated.then(
        () => this.#testApps.conflictResolverChecker.recordWrite(name),
        () => undefined,
      );
      return;
    }
    const pid = this.#testApps.appAtNodeIndex(operation.owner)?.processes[operation.process]?.pid;
    if (pid === undefined) return;
    const label = `${what} ${pid}`;
    const { onGranted, resolve } = this.#testApps.conflictResolverChecker.chooseResolverForName(
      simulatedNode,
      name,
      pid,
      kind,
    );
    const result = (registration: Registration): void => {
      onGranted();
      if (registration.name !== name || registration.pid !== pid)
        this.#runRecorder.reportViolation(
          "a registration matches its request",
          `${label}: ${registration.pid}`,
        );
      this.#runRecorder.recordCoverage(`done: ${kind}`);
      if (nodeOfPid(pid) !== node.id) {
        this.#runRecorder.recordCoverage(`${kind} for a process of another node`);
        this.#writeVisibilityChecker.recordRegistrationOfRemoteProcess(simulatedNode, registration);
      }
      // The name may have been granted while its node was stopping.
      if (simulatedNode.state !== "running") return;
      // The process may have exited before its registration was answered.
      if (!this.#testApps.isProcessRunning(pid)) return;
      const seen = names.whereis(name)?.pid;
      if (
        this.#runRecorder.isNetworkLossless &&
        this.#hadOnlyRegisterRequests(name) &&
        seen !== undefined &&
        seen !== pid
      )
        this.#runRecorder.reportViolation(
          "a caller reads its own writes",
          `${name} is ${seen} on ${simulatedNode.name}, not ${pid}`,
        );
    };
    if (kind === "transfer")
      promises.trackPromise(simulatedNode, label, names.transfer(name, pid), { result });
    else if (kind === "takeover")
      promises.trackPromise(simulatedNode, label, names.reregister(name, pid, { resolve }), { result });
    else promises.trackPromise(simulatedNode, label, names.register(name, pid, { resolve }), { result });
  }

  #joinOrLeaveGroup(
    { node, simulatedNode, processes }: TestApp,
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
      for (const each of all) this.#testApps.deliveryChecker.recordGroupLeave(group, each.pid);
    }
    const expected = operation.kind === "join" ? before + times : Math.max(0, before - times);
    this.#runRecorder.recordTraceEvent(simulatedNode.name, `${operation.kind} ${group}: ${expected}`);
    if (expected > 1) this.#runRecorder.recordCoverage("a process joined a group more than once");
    if (joins() !== expected)
      this.#runRecorder.reportViolation(
        "joins are counted",
        `${group} ${process.pid}: ${joins()}, expected ${expected}`,
      );
  }

  /** Writes an entry with large metadata. It must either replicate to all nodes or be rejected at once. */
  #writeLargeMetadata(
    { node, simulatedNode, processes }: TestApp,
    { process, as, of, bytes }: OperationOfKind<"bulk">,
  ): void {
    const holder = processes[process];
    if (holder === undefined || holder.signal.aborted) return;
    const meta = "m".repeat(bytes);
    if (as === "name") {
      this.#testApps.promiseTracker.trackPromise(
        simulatedNode,
        `bulk ${of}`,
        node.names.register(of, holder, { meta }),
      );
      return;
    }
    try {
      node.groups.join(of, holder, { meta });
      this.#runRecorder.recordCoverage("done: bulk");
    } catch (error) {
      if (!(error instanceof LimitExceededError)) throw error;
      this.#runRecorder.recordCoverage("bulk fails: LIMIT_EXCEEDED");
    }
  }

  #updateGroupMember(
    { node, processes }: TestApp,
    { group, process, meta }: OperationOfKind<"updateMember">,
  ): void {
    const pid = processes[process]?.pid;
    const member = node.groups.localMembers(group).find((each) => each.pid === pid);
    if (member !== undefined) node.groups.update(group, member.pid, () => meta);
  }

  #recordRegistryRequestKind(name: string, kind: string): void {
    const kinds = this.#registryRequestKindsByName.get(name);
    if (kinds === undefined) this.#registryRequestKindsByName.set(name, new Set([kind]));
    else kinds.add(kind);
  }

  #hadOnlyRegisterRequests(name: string): boolean {
    return [...(this.#registryRequestKindsByName.get(name) ?? [])].every((kind) => kind === "register");
  }
}
