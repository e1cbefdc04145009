import { TimeoutError } from "../../../../src/kernel/errors/errors.ts";
import type { NodeId, Pid } from "../../../../src/kernel/ids.ts";
import type { PickStrategy } from "../../../../src/node/types.ts";
import type { PlannedOperation } from "../../plans/plan.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";
import type { TestAppRunner } from "../test-app-runner.ts";

type OperationOfKind<K extends PlannedOperation["kind"]> = Extract<PlannedOperation, { kind: K }>;

/** Runs and checks lookups: waiting for a name to get a holder, and picking a member of a group. */
export class ProcessLookupChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #testApps: TestAppRunner;

  constructor(record: SimulationRecorder, programs: TestAppRunner) {
    this.#runRecorder = record;
    this.#testApps = programs;
  }

  waitForNameRegistration(
    { node, simulatedNode }: TestApp,
    { name, withinMs }: OperationOfKind<"waitFor">,
  ): void {
    const record = this.#runRecorder;
    const { nowMs } = record.cluster;
    const held = node.names.whereis(name)?.pid;
    const waiting = node.names.waitFor(name, { timeoutMs: withinMs }).then(
      (registration) => {
        if (registration.name !== name || (held !== undefined && registration.pid !== held))
          record.reportViolation("waitFor returns the name's holder", `${registration.pid}, not ${held}`);
        if (held !== undefined && record.cluster.nowMs !== nowMs)
          record.reportViolation("waitFor returns a known holder at once", name);
        record.recordCoverage(
          held === undefined ? "waitFor waits for a holder" : "waitFor finds a holder at once",
        );
      },
      (error: unknown) => {
        if (!(error instanceof TimeoutError)) throw error;
        const missed = node.names.whereis(name)?.pid;
        if (missed !== undefined)
          record.reportViolation("waitFor returns the name's holder", `${missed} holds ${name}`);
        record.recordCoverage("waitFor ends without a holder");
      },
    );
    this.#testApps.promiseTracker.trackPromise(simulatedNode, `waitFor ${name}`, waiting);
  }

  pickGroupMember(program: TestApp, { group }: OperationOfKind<"pick">): void {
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
      this.#runRecorder.reportViolation(
        "all read methods agree",
        `members of ${group} on ${program.simulatedNode.name}`,
      );
    this.#checkPickedMember(program, group, "nearest", here.length > 0 ? here : pids);
    this.#checkPickedMember(program, group, "random", pids);
    const roundRobinPicks = pids.map(() => this.#checkPickedMember(program, group, "roundRobin", pids));
    // Members on suspect or draining nodes are picked only if there are no others.
    const up = new Set(program.node.nodes().flatMap((view) => (view.state === "up" ? [view.id] : [])));
    const isAvailable = (node: NodeId): boolean =>
      up.has(node) && this.#runRecorder.nodesById.get(node)?.state === "running";
    if (members.some(({ node, pid }) => isAvailable(node) && !roundRobinPicks.includes(pid)))
      this.#runRecorder.reportViolation(
        "round robin picks every member",
        `${roundRobinPicks.join()} of ${pids.join()}`,
      );
    const strategy = { hash: program.simulatedNode.name };
    const picked = this.#checkPickedMember(program, group, strategy, pids);
    for (const other of this.#testApps.runningApps) {
      if (other.simulatedNode.state !== "running") continue;
      const known = other.node.groups.members(group).map(({ pid }) => pid);
      if (known.toSorted().join() !== pids.toSorted().join()) continue;
      if (other.node.groups.pick(group, strategy)?.pid !== picked)
        this.#runRecorder.reportViolation("nodes with equal members pick the same one for a key", group);
      if (other !== program && pids.length > 1)
        this.#runRecorder.recordCoverage("two nodes pick a member for one key");
    }
  }

  #checkPickedMember(
    { node }: TestApp,
    group: string,
    strategy: PickStrategy,
    among: readonly Pid[],
  ): Pid | undefined {
    const picked = node.groups.pick(group, strategy)?.pid;
    if (picked === undefined ? among.length > 0 : !among.includes(picked))
      this.#runRecorder.reportViolation(
        "pick returns a group member",
        `${picked} by ${JSON.stringify(strategy)} of ${among.join()}`,
      );
    return picked;
  }
}
