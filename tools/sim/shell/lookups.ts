import { TimeoutError } from "../../../src/kernel/errors.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import type { PickStrategy } from "../../../src/node/types.ts";
import type { Operation } from "../plan.ts";
import type { NodeProgram } from "./node-program.ts";
import type { NodePrograms } from "./node-programs.ts";
import type { RunRecord } from "./run-record.ts";

type OperationOfKind<K extends Operation["kind"]> = Extract<Operation, { kind: K }>;

/** Runs and checks lookups: waiting for a name to get a holder, and picking a member of a group. */
export class LookupChecker {
  readonly #runRecord: RunRecord;
  readonly #nodePrograms: NodePrograms;

  constructor(record: RunRecord, programs: NodePrograms) {
    this.#runRecord = record;
    this.#nodePrograms = programs;
  }

  waitFor({ node, member }: NodeProgram, { name, withinMs }: OperationOfKind<"waitFor">): void {
    const record = this.#runRecord;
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
    this.#nodePrograms.promiseTracker.trackPromise(member, `waitFor ${name}`, waiting);
  }

  pick(program: NodeProgram, { group }: OperationOfKind<"pick">): void {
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
      this.#runRecord.fail("all read methods agree", `members of ${group} on ${program.member.name}`);
    this.#checkPick(program, group, "nearest", here.length > 0 ? here : pids);
    this.#checkPick(program, group, "random", pids);
    const roundRobinPicks = pids.map(() => this.#checkPick(program, group, "roundRobin", pids));
    if (new Set(roundRobinPicks).size !== pids.length)
      this.#runRecord.fail("round robin picks every member", `${roundRobinPicks.join()} of ${pids.join()}`);
    const strategy = { hash: program.member.name };
    const picked = this.#checkPick(program, group, strategy, pids);
    for (const other of this.#nodePrograms.allPrograms) {
      if (other.member.state !== "running") continue;
      const known = other.node.groups.members(group).map(({ pid }) => pid);
      if (known.toSorted().join() !== pids.toSorted().join()) continue;
      if (other.node.groups.pick(group, strategy)?.pid !== picked)
        this.#runRecord.fail("nodes with equal members pick the same one for a key", group);
      if (other !== program && pids.length > 1)
        this.#runRecord.recordCoverage("two nodes pick a member for one key");
    }
  }

  #checkPick(
    { node }: NodeProgram,
    group: string,
    strategy: PickStrategy,
    among: readonly Pid[],
  ): Pid | undefined {
    const picked = node.groups.pick(group, strategy)?.pid;
    if (picked === undefined ? among.length > 0 : !among.includes(picked))
      this.#runRecord.fail(
        "pick returns a group member",
        `${picked} by ${JSON.stringify(strategy)} of ${among.join()}`,
      );
    return picked;
  }
}
