import { TimeoutError } from "../../../src/kernel/errors.ts";
import type { NodeId } from "../../../src/kernel/ids.ts";
import type { Scope } from "../../../src/node/types.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { Operation } from "../plan.ts";
import { isPartitionFreePlan } from "../plan-predicates.ts";
import { MAX_FAULT_DETECTION_TIME_MS } from "../time-bounds.ts";
import type { SimulatedProgram } from "./simulated-program.ts";
import type { SimulatedApplications } from "./simulated-programs.ts";
import type { SimulationRecord } from "./simulation-record.ts";

/** Without faults, a name moves from one node to another within this time. */
const NAME_TRANSFER_DEADLINE_MS = 1_000;

/** The timeout of the `settled()` and `flushed()` calls that are meant to expire early. */
const SHORT_WRITE_VISIBILITY_TIMEOUT_MS = 40;

type NameAndGroupTables = Pick<Scope, "names" | "groups">;

/** The registration that a node saw when it asked to unregister the name. */
interface NameRelease {
  readonly seenRegistration: Registration;
  isDone: boolean;
}

/** Checks that `settled()` waits until other nodes have a node's writes, and `flushed()` until the bus has its messages. */
export class WriteVisibilityChecker {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: SimulatedApplications;
  /** The registrations that each node made for processes on other nodes. */
  readonly #remoteRegistrations = new Map<NodeInstance, Registration[]>();
  readonly #nameReleasesByNode = new Map<NodeInstance, NameRelease[]>();
  #visibilityWaitCount = 0;

  constructor(record: SimulationRecord, programs: SimulatedApplications) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
  }

  /** Records that a node registered a name for a process on another node. */
  recordRemoteRegistration(member: NodeInstance, registration: Registration): void {
    const known = this.#remoteRegistrations.get(member);
    if (known === undefined) this.#remoteRegistrations.set(member, [registration]);
    else known.push(registration);
  }

  /**
   * Records that a node is unregistering a name.
   *
   * @returns a callback for the result of the request
   */
  recordNameRelease(
    member: NodeInstance,
    seenRegistration: Registration | undefined,
  ): (isReleased: boolean) => void {
    if (seenRegistration === undefined) return () => {};
    const release: NameRelease = { seenRegistration, isDone: false };
    this.#nameReleasesByNode.set(member, [...(this.#nameReleasesByNode.get(member) ?? []), release]);
    return (isReleased) => {
      release.isDone = isReleased;
    };
  }

  waitUntilWritesAreVisible(
    program: SimulatedProgram,
    { what, thenDies }: Extract<Operation, { kind: "await" }>,
  ): void {
    const { node, member } = program;
    const result =
      what === "settled"
        ? this.#prepareReplicationCheck(program)
        : this.#prepareDeliveryCheck(program, thenDies === true);
    this.#visibilityWaitCount += 1;
    if (thenDies === true || this.#visibilityWaitCount % 4 !== 3)
      this.#simulatedApplications.promiseTracker.trackPromise(member, `await ${what}`, node[what](), {
        result,
      });
    else this.#waitWithShortTimeout(program, what, result);
  }

  /** Calls `settled()` or `flushed()` with a short timeout, and checks that it returns on time. */
  #waitWithShortTimeout(
    { member, node }: SimulatedProgram,
    what: "settled" | "flushed",
    result: () => void,
  ): void {
    const record = this.#simulationRecord;
    const atMs = record.world.nowMs;
    const outcome = node[what]({ timeoutMs: SHORT_WRITE_VISIBILITY_TIMEOUT_MS }).then(
      () => true,
      (error: unknown) => {
        if (!(error instanceof TimeoutError)) throw error;
        record.recordCoverage("settled() or flushed() times out");
        return false;
      },
    );
    this.#simulatedApplications.promiseTracker.trackPromise(member, `await ${what}`, outcome, {
      result: (isDone) => {
        const tookMs = record.world.nowMs - atMs;
        // Allow for clocks that run up to 10% slow. A bus outage must not delay the timeout.
        if (
          tookMs > SHORT_WRITE_VISIBILITY_TIMEOUT_MS * 1.25 + 1 &&
          !record.wasAffectedByFault(atMs, record.world.nowMs, [member.name], member.name)
        )
          record.fail("a caller waits no longer than its timeout", `${what} on ${member.name}: ${tookMs} ms`);
        if (isDone) result();
      },
    });
  }

  /** Returns the callback for `flushed()`. It may crash the node, whose flushed messages must still be delivered. */
  #prepareDeliveryCheck({ node, member }: SimulatedProgram, thenDies: boolean): () => void {
    const record = this.#simulationRecord;
    const expectDeliveryAfterCrash = this.#simulatedApplications.deliveryChecker.expectDeliveryAfterCrash(
      node.id,
    );
    return () => {
      record.recordCoverage("flushed() resolves");
      if (!thenDies || member.state !== "running") return;
      record.recordCoverage("a node crashes after flushed()");
      expectDeliveryAfterCrash();
      record.recordFault([member.name], 0);
      // Drop the connection too, so that frames which have not reached the bus are lost.
      record.world.network.disconnectUnnoticed(member.name);
      record.world.kill(member.name);
    };
  }

  /**
   * Captures a node's entries, and returns a callback that checks that the other nodes have them once `settled()`
   * resolves.
   */
  #prepareReplicationCheck(program: SimulatedProgram): () => void {
    const { node, member, secondScope } = program;
    const begunMs = this.#simulationRecord.world.nowMs;
    const remoteRegistrations = [...(this.#remoteRegistrations.get(member) ?? [])];
    const releases = this.#nameReleasesByNode.get(member) ?? [];
    const tables = [
      this.#snapshotLocalWrites(node, node.id),
      secondScope && this.#snapshotLocalWrites(secondScope, node.id),
    ];
    const before = this.#simulatedApplications.promiseTracker.pendingNameRequests(member);
    const record = this.#simulationRecord;
    return () => {
      if (member.state !== "running") return;
      const { nowMs } = record.world;
      record.recordCoverage("settled() resolves");
      // Wait one tick, so that requests that were answered together with `settled()` have resolved too.
      record.world.clock.after(0, () => {
        const open = before.find(({ isSettled }) => !isSettled);
        if (open !== undefined && member.state === "running")
          record.fail("settled() waits for earlier requests", `${open.description} on ${member.name}`);
      });
      for (const other of this.#simulatedApplications.allPrograms) {
        if (
          other.node === node ||
          other.member.state !== "running" ||
          !node.nodes().some(({ id, state }) => id === other.node.id && state === "up")
        )
          continue;
        // In plans without partitions, a brief frame loss does not justify missing entries.
        const mayBeSeparated = record.wasAffectedByFault(nowMs - MAX_FAULT_DETECTION_TIME_MS, nowMs, [
          member.name,
          other.member.name,
        ]);
        if (mayBeSeparated && !isPartitionFreePlan(record.plan)) continue;
        const missing = [
          ...(tables[0]?.(other.node) ?? []),
          ...((other.secondScope && tables[1]?.(other.secondScope)) ?? []),
          ...remoteRegistrations
            .filter(
              (each) =>
                this.#isRegistrationValidOnOwnerNode(each) &&
                isCurrentRegistration(node, each) &&
                !this.#mayNameHaveChangedOwner(each.name, begunMs),
            )
            .filter(({ name }) => other.node.names.whereis(name) === undefined)
            .map(({ name, pid }) => `${name}, for ${pid}`),
        ];
        const left = releases.find(
          ({ seenRegistration, isDone }) => isDone && isCurrentRegistration(other.node, seenRegistration),
        );
        if (left !== undefined)
          record.fail(
            "after settled(), released names are gone on all nodes",
            `${left.seenRegistration.name} of ${left.seenRegistration.pid}, on ${other.node.id}`,
          );
        if (missing.length > 0)
          record.fail(
            "after settled(), all nodes have the node's writes",
            `${missing.join()} of ${node.id}, on ${other.node.id}`,
          );
      }
    };
  }

  /** A member that left and joined again during the wait may still be missing on a distant node. */
  #mayMemberHaveLeftGroup(group: string, sinceMs: number): boolean {
    const { plan, world } = this.#simulationRecord;
    return plan.operations.some((each) => {
      if (each.atMs < sinceMs || each.atMs > world.nowMs) return false;
      if (each.kind === "present") return each.how.startsWith("untrack") && group.startsWith("presence:");
      if (each.kind === "unsubscribe") return group.endsWith(`:${each.topic}`);
      return each.kind === "leave" && each.group === group;
    });
  }

  /** True if the name was recently moved or released. Its new holder may have lost it again before other nodes know. */
  #mayNameHaveChangedOwner(name: string, sinceMs: number): boolean {
    const { plan, world } = this.#simulationRecord;
    return plan.operations.some(
      (each) =>
        (each.kind === "transfer" || each.kind === "takeover" || each.kind === "unregister") &&
        each.name === name &&
        each.atMs >= sinceMs - NAME_TRANSFER_DEADLINE_MS &&
        each.atMs <= world.nowMs,
    );
  }

  /** True if the registration is still valid on its holder's node, which is the first to know when it ends. */
  #isRegistrationValidOnOwnerNode(registration: Registration): boolean {
    const owner = this.#simulatedApplications.allPrograms.find(({ node }) => node.id === registration.node);
    return owner?.member.state === "running" && isCurrentRegistration(owner.node, registration);
  }

  /**
   * Captures a node's own entries in one scope.
   *
   * @returns a function that lists which of them still exist but are missing on another node
   */
  #snapshotLocalWrites(
    here: NameAndGroupTables,
    self: NodeId,
  ): (there: NameAndGroupTables) => readonly string[] {
    const begunMs = this.#simulationRecord.world.nowMs;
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
  { names }: Pick<NameAndGroupTables, "names">,
  { name, revision }: Registration,
): boolean {
  return names.whereis(name)?.revision === revision;
}
