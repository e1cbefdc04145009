import { TimeoutError } from "../../../../src/kernel/errors/errors.ts";
import type { NodeId } from "../../../../src/kernel/ids.ts";
import type { Scope } from "../../../../src/node/types.ts";
import type { Registration } from "../../../../src/resolve/types.ts";
import type { NodeInstance } from "../../../../src/testing/simulated-cluster.ts";
import { MAX_FAILURE_DETECTION_MS } from "../../checking/time-bounds.ts";
import type { PlannedOperation } from "../../plans/plan.ts";
import { planHasNoPartitions } from "../../plans/plan-predicates.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";
import type { TestAppRunner } from "../test-app-runner.ts";
import type { PresenceReaderChecker } from "../topics/presence-readers.ts";

/** Without faults, a name moves from one node to another within this time. */
const NAME_TRANSFER_DEADLINE_MS = 1_000;

/** The timeout of the `settled()` and `flushed()` calls that are meant to expire early. */
const SHORT_REPLICATION_WAIT_TIMEOUT_MS = 40;

type NameAndGroupRegistries = Pick<Scope, "names" | "groups">;

/** The registration that a node saw when it asked to unregister the name. */
interface UnregisterRequest {
  readonly registrationToRemove: Registration;
  hasRemovedRegistration: boolean;
}

/** Checks that `settled()` waits until other nodes have a node's writes, and `flushed()` until the bus has its messages. */
export class WriteVisibilityChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #testApps: TestAppRunner;
  readonly #presences: PresenceReaderChecker;
  /** The registrations that each node made for processes on other nodes. */
  readonly #remoteProcessRegistrationsByNode = new Map<NodeInstance, Registration[]>();
  readonly #unregisterRequestsByNode = new Map<NodeInstance, UnregisterRequest[]>();
  #waitForReplicationCallCount = 0;

  constructor(record: SimulationRecorder, programs: TestAppRunner, presences: PresenceReaderChecker) {
    this.#presences = presences;
    this.#runRecorder = record;
    this.#testApps = programs;
  }

  /** Records that a node registered a name for a process on another node. */
  recordRegistrationOfRemoteProcess(member: NodeInstance, registration: Registration): void {
    const known = this.#remoteProcessRegistrationsByNode.get(member);
    if (known === undefined) this.#remoteProcessRegistrationsByNode.set(member, [registration]);
    else known.push(registration);
  }

  /**
   * Records that a node is unregistering a name.
   *
   * @returns a callback for the result of the request
   */
  recordUnregisterRequest(
    member: NodeInstance,
    registrationToRemove: Registration | undefined,
  ): (isReleased: boolean) => void {
    if (registrationToRemove === undefined) return () => {};
    const release: UnregisterRequest = { registrationToRemove, hasRemovedRegistration: false };
    this.#unregisterRequestsByNode.set(member, [
      ...(this.#unregisterRequestsByNode.get(member) ?? []),
      release,
    ]);
    return (isReleased) => {
      release.hasRemovedRegistration = isReleased;
    };
  }

  waitForReplication(
    program: TestApp,
    { what, thenDies }: Extract<PlannedOperation, { kind: "await" }>,
  ): void {
    const { node, simulatedNode } = program;
    const result =
      what === "settled"
        ? this.#createWritesReplicatedCheck(program)
        : this.#createMessagesDeliveredCheck(program, thenDies === true);
    this.#waitForReplicationCallCount += 1;
    if (thenDies === true || this.#waitForReplicationCallCount % 4 !== 3)
      this.#testApps.promiseTracker.trackPromise(simulatedNode, `await ${what}`, node[what](), {
        result,
      });
    else this.#checkWaitRespectsShortTimeout(program, what, result);
  }

  /** Calls `settled()` or `flushed()` with a short timeout, and checks that it returns on time. */
  #checkWaitRespectsShortTimeout(
    { simulatedNode, node }: TestApp,
    what: "settled" | "flushed",
    result: () => void,
  ): void {
    const record = this.#runRecorder;
    const atMs = record.cluster.nowMs;
    const outcome = node[what]({ timeoutMs: SHORT_REPLICATION_WAIT_TIMEOUT_MS }).then(
      () => true,
      (error: unknown) => {
        if (!(error instanceof TimeoutError)) throw error;
        record.recordCoverage("settled() or flushed() times out");
        return false;
      },
    );
    this.#testApps.promiseTracker.trackPromise(simulatedNode, `await ${what}`, outcome, {
      result: (isDone) => {
        const tookMs = record.cluster.nowMs - atMs;
        // Allow for clocks that run up to 10% slow. A bus outage must not delay the timeout.
        if (
          tookMs > SHORT_REPLICATION_WAIT_TIMEOUT_MS * 1.25 + 1 &&
          !record.wasAffectedByFault(atMs, record.cluster.nowMs, [simulatedNode.name], simulatedNode.name)
        )
          record.reportViolation(
            "a caller waits no longer than its timeout",
            `${what} on ${simulatedNode.name}: ${tookMs} ms`,
          );
        if (isDone) result();
      },
    });
  }

  /** Returns the callback for `flushed()`. It may crash the node, whose flushed messages must still be delivered. */
  #createMessagesDeliveredCheck({ node, simulatedNode }: TestApp, thenDies: boolean): () => void {
    const record = this.#runRecorder;
    const expectDeliveryAfterCrash = this.#testApps.deliveryChecker.expectDeliveryAfterCrash(node.id);
    return () => {
      record.recordCoverage("flushed() resolves");
      if (!thenDies || simulatedNode.state !== "running") return;
      record.recordCoverage("a node crashes after flushed()");
      expectDeliveryAfterCrash();
      record.recordFault([simulatedNode.name], 0);
      // Drop the connection too, so that frames which have not reached the bus are lost.
      record.cluster.network.disconnectUnnoticed(simulatedNode.name);
      record.cluster.kill(simulatedNode.name);
    };
  }

  /**
   * Captures a node's entries, and returns a callback that checks that the other nodes have them once `settled()`
   * resolves.
   */
  #createWritesReplicatedCheck(program: TestApp): () => void {
    const { node, simulatedNode, secondNamespace } = program;
    const begunMs = this.#runRecorder.cluster.nowMs;
    const remoteRegistrations = [...(this.#remoteProcessRegistrationsByNode.get(simulatedNode) ?? [])];
    const releases = this.#unregisterRequestsByNode.get(simulatedNode) ?? [];
    const tables = [
      this.#snapshotLocalWrites(node, node.id),
      secondNamespace && this.#snapshotLocalWrites(secondNamespace, node.id),
    ];
    const checkPresences = this.#presences.expectSettled(program);
    const before = this.#testApps.promiseTracker.pendingNameRegistryRequests(simulatedNode);
    const record = this.#runRecorder;
    return () => {
      if (simulatedNode.state !== "running") return;
      const { nowMs } = record.cluster;
      record.recordCoverage("settled() resolves");
      checkPresences();
      // Wait one tick, so that requests that were answered together with `settled()` have resolved too.
      record.cluster.clock.after(0, () => {
        const open = before.find(({ isSettled }) => !isSettled);
        if (open !== undefined && simulatedNode.state === "running")
          record.reportViolation(
            "settled() waits for earlier requests",
            `${open.description} on ${simulatedNode.name}`,
          );
      });
      for (const other of this.#testApps.runningApps) {
        if (
          other.node === node ||
          other.simulatedNode.state !== "running" ||
          !node.nodes().some(({ id, state }) => id === other.node.id && state === "up")
        )
          continue;
        // In plans without partitions, a brief frame loss does not justify missing entries.
        const mayBeSeparated = record.wasAffectedByFault(nowMs - MAX_FAILURE_DETECTION_MS, nowMs, [
          simulatedNode.name,
          other.simulatedNode.name,
        ]);
        if (mayBeSeparated && !planHasNoPartitions(record.plan)) continue;
        const missing = [
          ...(tables[0]?.(other.node) ?? []),
          ...((other.secondNamespace && tables[1]?.(other.secondNamespace)) ?? []),
          ...remoteRegistrations
            .filter(
              (each) =>
                this.#isStillRegistered(each) &&
                isCurrentRegistration(node, each) &&
                !this.#mayNameHaveChangedOwner(each.name, begunMs),
            )
            .filter(({ name }) => other.node.names.whereis(name) === undefined)
            .map(({ name, pid }) => `${name}, for ${pid}`),
        ];
        const left = releases.find(
          ({ registrationToRemove, hasRemovedRegistration }) =>
            hasRemovedRegistration && isCurrentRegistration(other.node, registrationToRemove),
        );
        if (left !== undefined)
          record.reportViolation(
            "after settled(), released names are gone on all nodes",
            `${left.registrationToRemove.name} of ${left.registrationToRemove.pid}, on ${other.node.id}`,
          );
        if (missing.length > 0)
          record.reportViolation(
            "after settled(), all nodes have the node's writes",
            `${missing.join()} of ${node.id}, on ${other.node.id}`,
          );
      }
    };
  }

  /** A member that left and joined again during the wait may still be missing on a distant node. */
  #mayMemberHaveLeftGroup(group: string, sinceMs: number): boolean {
    const { plan, cluster } = this.#runRecorder;
    return plan.operations.some((each) => {
      if (each.atMs < sinceMs || each.atMs > cluster.nowMs) return false;
      if (each.kind === "present") return each.how.startsWith("untrack") && group.startsWith("presence:");
      if (each.kind === "unsubscribe") return group.endsWith(`:${each.topic}`);
      return each.kind === "leave" && each.group === group;
    });
  }

  /** True if the name was recently moved or released. Its new holder may have lost it again before other nodes know. */
  #mayNameHaveChangedOwner(name: string, sinceMs: number): boolean {
    // A contested move over a distant link takes longer than the deadline.
    if (this.#testApps.promiseTracker.wasMovingSince(name, sinceMs)) return true;
    const { plan, cluster } = this.#runRecorder;
    return plan.operations.some(
      (each) =>
        (each.kind === "transfer" || each.kind === "takeover" || each.kind === "unregister") &&
        each.name === name &&
        each.atMs >= sinceMs - NAME_TRANSFER_DEADLINE_MS &&
        each.atMs <= cluster.nowMs,
    );
  }

  /** True if the registration is still valid on its holder's node, which is the first to know when it ends. */
  #isStillRegistered(registration: Registration): boolean {
    const owner = this.#testApps.runningApps.find(({ node }) => node.id === registration.node);
    return owner?.simulatedNode.state === "running" && isCurrentRegistration(owner.node, registration);
  }

  /**
   * Captures a node's own entries in one scope.
   *
   * @returns a function that lists which of them still exist but are missing on another node
   */
  #snapshotLocalWrites(
    here: NameAndGroupRegistries,
    self: NodeId,
  ): (there: NameAndGroupRegistries) => readonly string[] {
    const begunMs = this.#runRecorder.cluster.nowMs;
    const names = [...here.names.list()].filter((each) => each.node === self);
    const groups = here.groups
      .list()
      .flatMap((group) => here.groups.localMembers(group).map(({ pid }) => ({ group, pid })));
    return (there) => [
      ...names
        .filter(
          (each) => isCurrentRegistration(here, each) && !this.#mayNameHaveChangedOwner(each.name, begunMs),
        )
        .filter(({ name }) => there.names.whereis(name) === undefined)
        .map(({ name }) => name),
      ...groups
        .filter(({ group, pid }) => here.groups.localMembers(group).some((each) => each.pid === pid))
        .filter(({ group }) => !this.#mayMemberHaveLeftGroup(group, begunMs))
        .filter(({ group, pid }) => !there.groups.members(group).some((each) => each.pid === pid))
        .map(({ group, pid }) => `${pid} in ${group}`),
    ];
  }
}

function isCurrentRegistration(
  { names }: Pick<NameAndGroupRegistries, "names">,
  { name, revision }: Registration,
): boolean {
  return names.whereis(name)?.revision === revision;
}
