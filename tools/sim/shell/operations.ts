import { LimitExceededError } from "../../../src/kernel/errors.ts";
import { nodeOfPid } from "../../../src/kernel/ids.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { Operation } from "../plan.ts";
import { checkDuplicateNodeName } from "./duplicate-node-names.ts";
import { ExtraWatcherChecker } from "./extra-watchers.ts";
import { LookupChecker } from "./lookups.ts";
import { MessagingOperations } from "./messaging.ts";
import { MetadataUpdateChecker } from "./metadata-updates.ts";
import { MonitorChecker } from "./monitors.ts";
import { NameClaimChecker } from "./name-claims.ts";
import type { NodeProgram } from "./node-program.ts";
import type { NodePrograms } from "./node-programs.ts";
import { OverloadedWorkerChecker } from "./overloaded-workers.ts";
import { PresenceChecker } from "./presences.ts";
import { exhaustLimits } from "./rejected-operations.ts";
import { nodeIndexOf, type RunRecord } from "./run-record.ts";
import { SecondScopeOperations } from "./second-scope.ts";
import { WriteVisibilityChecker } from "./write-visibility-checker.ts";

type OperationOfKind<K extends Operation["kind"]> = Extract<Operation, { kind: K }>;

/** Runs the plan's operations through the public API. Skips operations whose node is not running. */
export class OperationRunner {
  readonly #runRecord: RunRecord;
  readonly #nodePrograms: NodePrograms;
  readonly #monitorChecker: MonitorChecker;
  readonly #messagingOperations: MessagingOperations;
  readonly #writeVisibilityChecker: WriteVisibilityChecker;
  readonly #lookupChecker: LookupChecker;
  readonly #extraWatchers: ExtraWatcherChecker;
  readonly #secondScopeOperations: SecondScopeOperations;
  readonly #metadataUpdates: MetadataUpdateChecker;
  readonly #workerChecker: OverloadedWorkerChecker;
  readonly #presenceChecker: PresenceChecker;
  readonly #nameClaims: NameClaimChecker;
  /** The kinds of requests that were made for a name. */
  readonly #requestKinds = new Map<string, Set<string>>();

  constructor(record: RunRecord, programs: NodePrograms) {
    this.#runRecord = record;
    this.#nodePrograms = programs;
    this.#monitorChecker = new MonitorChecker(record, programs);
    this.#messagingOperations = new MessagingOperations(record, programs);
    this.#writeVisibilityChecker = new WriteVisibilityChecker(record, programs);
    this.#lookupChecker = new LookupChecker(record, programs);
    this.#extraWatchers = new ExtraWatcherChecker(record, programs.exitReasons);
    this.#secondScopeOperations = new SecondScopeOperations(record, programs, this.#monitorChecker);
    this.#metadataUpdates = new MetadataUpdateChecker(record);
    this.#nameClaims = new NameClaimChecker(record, programs);
    this.#presenceChecker = new PresenceChecker(record, programs);
    this.#workerChecker = new OverloadedWorkerChecker(record, programs, this.#monitorChecker);
  }

  run(operation: Operation): void {
    const program = this.#nodePrograms.programAt(operation.node);
    // A paused node runs no operations.
    if (program === undefined || program.member.clock.isPaused) return;
    const times = "times" in operation ? operation.times : 1;
    for (let count = 0; count < times; count += 1) this.#runOperation(program, operation);
  }

  #runOperation(program: NodeProgram, operation: Operation): void {
    switch (operation.kind) {
      case "register":
      case "takeover":
      case "transfer":
      case "unregister":
      case "update":
        this.#runNameOperation(program, operation);
        return;
      case "exit":
        this.#nodePrograms.exit(program, operation.process);
        return;
      case "join":
      case "leave":
        this.#joinOrLeave(program, operation);
        return;
      case "crowd":
        for (let index = 0; index < operation.groups; index += 1)
          this.#joinOrLeave(program, { ...operation, kind: "join", group: `crowd ${index}`, meta: 0 });
        return;
      case "updateMember":
        this.#updateMember(program, operation);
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
        this.#nodePrograms.timedCalls.call(program, operation);
        return;
      case "askAll":
        this.#messagingOperations.callGroup(program, operation);
        return;
      case "await":
        this.#writeVisibilityChecker.startWait(program, operation);
        return;
      case "waitFor":
        this.#lookupChecker.waitFor(program, operation);
        return;
      case "pick":
        this.#lookupChecker.pick(program, operation);
        return;
      case "look":
        this.#extraWatchers.openWatcher(program, operation);
        return;
      case "aside":
        this.#secondScopeOperations.run(program, operation);
        return;
      case "bulk":
        this.#writeLargeEntry(program, operation);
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
        this.#runRareOption(program, operation);
    }
  }

  /** Runs the operations that exercise rarely used options. */
  #runRareOption(
    program: NodeProgram,
    operation: OperationOfKind<"namesake" | "useUp" | "work" | "claim" | "askThese">,
  ): void {
    switch (operation.kind) {
      case "namesake":
        checkDuplicateNodeName(this.#runRecord, program);
        return;
      case "useUp":
        // Only odd-numbered nodes have limits low enough to exhaust.
        if (nodeIndexOf(program.member.name) % 2 === 1) exhaustLimits(this.#runRecord, program);
        return;
      case "work":
        this.#workerChecker.startWorker(program, operation);
        return;
      case "claim":
        this.#nameClaims.startClaim(program, operation);
        return;
      case "askThese":
        this.#messagingOperations.callPids(program, operation);
        return;
    }
  }

  #runTopicOperation(
    program: NodeProgram,
    operation: OperationOfKind<"present" | "subscribe" | "unsubscribe" | "broadcast">,
  ): void {
    const { pubSubChecker: topics } = this.#nodePrograms;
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
          operation.to === undefined ? undefined : this.#nodePrograms.programAt(operation.to)?.node.id;
        topics.broadcast(program, operation, to);
        return;
      }
    }
  }

  /** Runs the final checks on monitors, watches, updates, workers and claims, once the cluster is quiescent. */
  atQuiescence(): void {
    this.#monitorChecker.atQuiescence();
    this.#extraWatchers.atQuiescence(this.#nodePrograms.allPrograms);
    for (const { filteredWatches } of this.#nodePrograms.allPrograms) filteredWatches.atQuiescence();
    this.#metadataUpdates.atQuiescence(this.#nodePrograms.allPrograms);
    this.#workerChecker.atQuiescence();
    this.#nameClaims.atQuiescence();
  }

  #runNameOperation(
    { node, member }: NodeProgram,
    operation: OperationOfKind<"register" | "takeover" | "transfer" | "unregister" | "update">,
  ): void {
    const { promiseTracker: promises } = this.#nodePrograms;
    const { kind, name } = operation;
    const { names } = node;
    const what = `${kind} ${name}`;
    this.#recordRequestKind(name, kind);
    if (kind === "unregister") {
      const { of } = operation;
      const only = of && this.#nodePrograms.programAt(of.owner)?.processes[of.process]?.pid;
      if (of !== undefined && only === undefined) return;
      const released = this.#writeVisibilityChecker.recordRelease(member, names.whereis(name));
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
    const pid = this.#nodePrograms.programAt(operation.owner)?.processes[operation.process]?.pid;
    if (pid === undefined) return;
    const label = `${what} ${pid}`;
    const { onGranted, resolve } = this.#nodePrograms.resolverChecker.chooseResolver(member, name, pid, kind);
    const result = (registration: Registration): void => {
      onGranted();
      if (registration.name !== name || registration.pid !== pid)
        this.#runRecord.fail("a registration matches its request", `${label}: ${registration.pid}`);
      this.#runRecord.recordCoverage(`done: ${kind}`);
      if (nodeOfPid(pid) !== node.id) {
        this.#runRecord.recordCoverage(`${kind} for a process of another node`);
        this.#writeVisibilityChecker.recordRemoteRegistration(member, registration);
      }
      // The name may have been granted while its node was stopping.
      if (member.state !== "running") return;
      // The process may have exited before its registration was answered.
      if (!this.#nodePrograms.isRunning(pid)) return;
      const seen = names.whereis(name)?.pid;
      if (this.#runRecord.isLossless && this.#wasOnlyRegistered(name) && seen !== undefined && seen !== pid)
        this.#runRecord.fail(
          "a caller reads its own writes",
          `${name} is ${seen} on ${member.name}, not ${pid}`,
        );
    };
    if (kind === "transfer") promises.trackPromise(member, label, names.transfer(name, pid), { result });
    else if (kind === "takeover")
      promises.trackPromise(member, label, names.reregister(name, pid, { resolve }), { result });
    else promises.trackPromise(member, label, names.register(name, pid, { resolve }), { result });
  }

  #joinOrLeave({ node, member, processes }: NodeProgram, operation: OperationOfKind<"join" | "leave">): void {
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
      for (const each of all) this.#nodePrograms.deliveryChecker.recordLeave(group, each.pid);
    }
    const expected = operation.kind === "join" ? before + times : Math.max(0, before - times);
    this.#runRecord.recordObservation(member.name, `${operation.kind} ${group}: ${expected}`);
    if (expected > 1) this.#runRecord.recordCoverage("a process joined a group more than once");
    if (joins() !== expected)
      this.#runRecord.fail("joins are counted", `${group} ${process.pid}: ${joins()}, expected ${expected}`);
  }

  /** Writes an entry with large metadata. It must either replicate to all nodes or be rejected at once. */
  #writeLargeEntry(
    { node, member, processes }: NodeProgram,
    { process, as, of, bytes }: OperationOfKind<"bulk">,
  ): void {
    const holder = processes[process];
    if (holder === undefined || holder.signal.aborted) return;
    const meta = "m".repeat(bytes);
    if (as === "name") {
      this.#nodePrograms.promiseTracker.trackPromise(
        member,
        `bulk ${of}`,
        node.names.register(of, holder, { meta }),
      );
      return;
    }
    try {
      node.groups.join(of, holder, { meta });
      this.#runRecord.recordCoverage("done: bulk");
    } catch (error) {
      if (!(error instanceof LimitExceededError)) throw error;
      this.#runRecord.recordCoverage("bulk fails: LIMIT_EXCEEDED");
    }
  }

  #updateMember(
    { node, processes }: NodeProgram,
    { group, process, meta }: OperationOfKind<"updateMember">,
  ): void {
    const pid = processes[process]?.pid;
    const member = node.groups.localMembers(group).find((each) => each.pid === pid);
    if (member !== undefined) node.groups.update(group, member.pid, () => meta);
  }

  #recordRequestKind(name: string, kind: string): void {
    const kinds = this.#requestKinds.get(name);
    if (kinds === undefined) this.#requestKinds.set(name, new Set([kind]));
    else kinds.add(kind);
  }

  #wasOnlyRegistered(name: string): boolean {
    return [...(this.#requestKinds.get(name) ?? [])].every((kind) => kind === "register");
  }
}
