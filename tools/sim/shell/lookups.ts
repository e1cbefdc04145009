import { TimeoutError } from "../../../src/kernel/errors.ts";
import type { NodeId, Pid } from "../../../src/kernel/ids.ts";
import type { PickStrategy } from "../../../src/node/types.ts";
import type { Operation } from "../plan.ts";
import type { SimulatedProgram } from "./simulated-program.ts";
import type { SimulatedApplications } from "./simulated-programs.ts";
import type { SimulationRecord } from "./simulation-record.ts";

type OperationOfKind<K extends Operation["kind"]> = Extract<Operation, { kind: K }>;

/** Runs and checks lookups: waiting for a name to get a holder, and picking a member of a group. */
export class NameAndGroupLookupChecker {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: SimulatedApplications;

  constructor(record: SimulationRecord, programs: SimulatedApplications) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
  }

  waitForName({ node, member }: SimulatedProgram, { name, withinMs }: OperationOfKind<"waitFor">): void {
    const record = this.#simulationRecord;
    const { nowMs } = record.world;
    const held = node.names.whereis(name)?.pid;
    const waiting = node.names.waitFor(name, { timeoutMs: withinMs }).then(
      (registration) => {
        if (registration.name !== name || (held !== undefined && registration.pid !== held))
          record.fail("waitFor returns the name's holder", `${registration.pid}, not ${held}`);
        if (held !== undefined && record.world.nowMs !== nowMs)
          record.fail("waitFor returns a known holder at once", name);
        record.recordCoverage(
          held === undefined ? "waitFor waits for a holder" : "waitFor finds a holder at once",
        );
      },
      (error: unknown) => {
        if (!(error instanceof TimeoutError)) throw error;
        const missed = node.names.whereis(name)?.pid;
        if (missed !== undefined) record.fail("waitFor returns the name's holder", `${missed} holds ${name}`);
        record.recordCoverage("waitFor ends without a holder");
      },
    );
    this.#simulatedApplications.promiseTracker.trackPromise(member, `waitFor ${name}`, waiting);
  }

  pickGroupMember(program: SimulatedProgram, { group }: OperationOfKind<"pick">): void {
    const { groups, id } = program.node;
    const members = groups.members(group);
    const pids = members.map(({ pid }) => pid);
    const here = members.filter(({ node }) => node === id).map(({ pid }) => pid);
    const shared = groups.sharedMembers(group).map(({ pid }) => pid);
    if (
      shared.join() !== pids.join() ||
      groups.count(group) !== pids.length ||
      groups.count(group, { node: id }) !== here.length
    )
      this.#simulationRecord.fail("all read methods agree", `members of ${group} on ${program.member.name}`);
    this.#checkPickedMember(program, group, "nearest", here.length > 0 ? here : pids);
    this.#checkPickedMember(program, group, "random", pids);
    const roundRobinPicks = pids.map(() => this.#checkPickedMember(program, group, "roundRobin", pids));
    // Members on suspect or draining nodes are picked only if there are no others.
    const up = new Set(program.node.nodes().flatMap((view) => (view.state === "up" ? [view.id] : [])));
    const isAvailable = (node: NodeId): boolean =>
      up.has(node) && this.#simulationRecord.members.get(node)?.state === "running";
    if (members.some(({ node, pid }) => isAvailable(node) && !roundRobinPicks.includes(pid)))
      this.#simulationRecord.fail(
        "round robin picks every member",
        `${roundRobinPicks.join()} of ${pids.join()}`,
      );
    const strategy = { hash: program.member.name };
    const picked = this.#checkPickedMember(program, group, strategy, pids);
    for (const other of this.#simulatedApplications.allPrograms) {
      if (other.member.state !== "running") continue;
      const known = other.node.groups.members(group).map(({ pid }) => pid);
      if (known.toSorted().join() !== pids.toSorted().join()) continue;
      if (other.node.groups.pick(group, strategy)?.pid !== picked)
        this.#simulationRecord.fail("nodes with equal members pick the same one for a key", group);
      if (other !== program && pids.length > 1)
        this.#simulationRecord.recordCoverage("two nodes pick a member for one key");
    }
  }

  #checkPickedMember(
    { node }: SimulatedProgram,
    group: string,
    strategy: PickStrategy,
    among: readonly Pid[],
  ): Pid | undefined {
    const picked = node.groups.pick(group, strategy)?.pid;
    if (picked === undefined ? among.length > 0 : !among.includes(picked))
      this.#simulationRecord.fail(
        "pick returns a group member",
        `${picked} by ${JSON.stringify(strategy)} of ${among.join()}`,
      );
    return picked;
  }
}
