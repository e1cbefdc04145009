import { TimeoutError } from "../../../src/kernel/errors.ts";
import type { NodeId } from "../../../src/kernel/ids.ts";
import type { Scope } from "../../../src/node/types.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { Operation } from "../plan.ts";
import { isPartitionFreePlan } from "../plan-predicates.ts";
import { FAULT_EFFECT_MS } from "../time-bounds.ts";
import type { Program } from "./program.ts";
import type { Programs } from "./programs.ts";
import type { RunRecord } from "./record.ts";

/** How long a name may be under way from one node to another, where nothing goes wrong. */
const MOVING_MS = 1_000;

/** How long those wait who have no time. */
const HURRY_MS = 40;

type Tables = Pick<Scope, "names" | "groups">;

/** What a node saw under a name when it asked that this be released. */
interface Release {
  readonly was: Registration;
  isDone: boolean;
}

/** Programs that wait until the others know what they wrote, or until the bus has what they sent. */
export class Settling {
  readonly #record: RunRecord;
  readonly #programs: Programs;
  /** What nodes had others register for them. */
  readonly #elsewhere = new Map<NodeInstance, Registration[]>();
  readonly #releases = new Map<NodeInstance, Release[]>();
  #begun = 0;

  constructor(record: RunRecord, programs: Programs) {
    this.#record = record;
    this.#programs = programs;
  }

  /** A node was told that this stands, for a process of another. */
  registeredElsewhere(member: NodeInstance, registration: Registration): void {
    const known = this.#elsewhere.get(member);
    if (known === undefined) this.#elsewhere.set(member, [registration]);
    else known.push(registration);
  }

  /** A node asks that a name be released. @returns what is to be told the answer */
  releases(member: NodeInstance, was: Registration | undefined): (isReleased: boolean) => void {
    if (was === undefined) return () => {};
    const release: Release = { was, isDone: false };
    this.#releases.set(member, [...(this.#releases.get(member) ?? []), release]);
    return (isReleased) => {
      release.isDone = isReleased;
    };
  }

  begin(program: Program, { what, thenDies }: Extract<Operation, { kind: "await" }>): void {
    const { node, member } = program;
    const result = what === "settled" ? this.#written(program) : this.#flushed(program, thenDies === true);
    this.#begun += 1;
    if (thenDies === true || this.#begun % 4 !== 3)
      this.#programs.promises.watch(member, `await ${what}`, node[what](), { result });
    else this.#hurry(program, what, result);
  }

  /** Some wait for a moment only. */
  #hurry({ member, node }: Program, what: "settled" | "flushed", result: () => void): void {
    const record = this.#record;
    const atMs = record.world.nowMs;
    const outcome = node[what]({ timeoutMs: HURRY_MS }).then(
      () => true,
      (error: unknown) => {
        if (!(error instanceof TimeoutError)) throw error;
        record.mark("who waits for the others gives up");
        return false;
      },
    );
    this.#programs.promises.watch(member, `await ${what}`, outcome, {
      result: (isDone) => {
        const tookMs = record.world.nowMs - atMs;
        // Clocks run up to a tenth too slow. That the bus is away is no excuse.
        if (
          tookMs > HURRY_MS * 1.25 + 1 &&
          !record.wasDisturbed(atMs, record.world.nowMs, [member.name], member.name)
        )
          record.fail("a caller waits no longer than it said", `${what} on ${member.name}: ${tookMs} ms`);
        if (isDone) result();
      },
    });
  }

  /** What the bus has is heard, also when its node dies at that. */
  #flushed({ node, member }: Program, thenDies: boolean): () => void {
    const record = this.#record;
    const lastWords = this.#programs.mail.lastWords(node.id);
    return () => {
      record.mark("the bus has it all");
      if (!thenDies || member.state !== "running") return;
      record.mark("a node dies that has said it all");
      lastWords();
      record.disturb([member.name], 0);
      // With its connection: what is still under way to the bus is gone.
      record.world.network.disconnectUnnoticed(member.name);
      record.world.kill(member.name);
    };
  }

  /** What this node holds now; and the look at the others, when they are said to have it. */
  #written(program: Program): () => void {
    const { node, member, aside } = program;
    const begunMs = this.#record.world.nowMs;
    const elsewhere = [...(this.#elsewhere.get(member) ?? [])];
    const releases = this.#releases.get(member) ?? [];
    const tables = [this.#tablesOf(node, node.id), aside && this.#tablesOf(aside, node.id)];
    const before = this.#programs.promises.openNamesOf(member);
    const record = this.#record;
    return () => {
      if (member.state !== "running") return;
      const { nowMs } = record.world;
      record.mark("a node has settled");
      // By the next moment whoever was answered with it has been told.
      record.world.clock.after(0, () => {
        const open = before.find(({ isSettled }) => !isSettled);
        if (open !== undefined && member.state === "running")
          record.fail("who settles waits for what was asked before", `${open.what} on ${member.name}`);
      });
      for (const other of this.#programs.all) {
        if (
          other.node === node ||
          other.member.state !== "running" ||
          !node.nodes().some(({ id, state }) => id === other.node.id && state === "up")
        )
          continue;
        // Where nobody ever parts, what is lost for a moment is no excuse.
        const mayHaveParted = record.wasDisturbed(nowMs - FAULT_EFFECT_MS, nowMs, [
          member.name,
          other.member.name,
        ]);
        if (mayHaveParted && !isPartitionFreePlan(record.plan)) continue;
        const missing = [
          ...(tables[0]?.(other.node) ?? []),
          ...((other.aside && tables[1]?.(other.aside)) ?? []),
          ...elsewhere
            .filter(
              (each) => this.#stands(each) && isStanding(node, each) && !this.#isMoving(each.name, begunMs),
            )
            .filter(({ name }) => other.node.names.whereis(name) === undefined)
            .map(({ name, pid }) => `${name}, for ${pid}`),
        ];
        const left = releases.find(({ was, isDone }) => isDone && isStanding(other.node, was));
        if (left !== undefined)
          record.fail(
            "what was released is gone everywhere for who has settled",
            `${left.was.name} of ${left.was.pid}, on ${other.node.id}`,
          );
        if (missing.length > 0)
          record.fail(
            "who has settled is known everywhere",
            `${missing.join()} of ${node.id}, on ${other.node.id}`,
          );
      }
    };
  }

  /** A member that left and joined again during the wait may still be missing on a distant node. */
  #mayHaveLeft(group: string, sinceMs: number): boolean {
    const { plan, world } = this.#record;
    return plan.operations.some((each) => {
      if (each.atMs < sinceMs || each.atMs > world.nowMs) return false;
      if (each.kind === "present") return each.how.startsWith("untrack") && group.startsWith("presence:");
      if (each.kind === "unsubscribe") return group.endsWith(`:${each.topic}`);
      return each.kind === "leave" && each.group === group;
    });
  }

  /** Whoever is handed a name may have lost it again, before the one that had it has read so. */
  #isMoving(name: string, sinceMs: number): boolean {
    const { plan, world } = this.#record;
    return plan.operations.some(
      (each) =>
        (each.kind === "transfer" || each.kind === "takeover" || each.kind === "unregister") &&
        each.name === name &&
        each.atMs >= sinceMs - MOVING_MS &&
        each.atMs <= world.nowMs,
    );
  }

  /** What is over is known first to whom it belonged. */
  #stands(registration: Registration): boolean {
    const owner = this.#programs.all.find(({ node }) => node.id === registration.node);
    return owner?.member.state === "running" && isStanding(owner.node, registration);
  }

  /** What a node has in one scope. @returns what of that another one lacks, if it stands still */
  #tablesOf(here: Tables, self: NodeId): (there: Tables) => readonly string[] {
    const begunMs = this.#record.world.nowMs;
    const names = [...here.names.list()].filter((each) => each.node === self);
    const groups = here.groups
      .list()
      .flatMap((group) => here.groups.localMembers(group).map(({ pid }) => ({ group, pid })));
    return (there) => [
      ...names
        .filter((each) => isStanding(here, each) && !this.#isMoving(each.name, begunMs))
        .filter(({ name }) => there.names.whereis(name) === undefined)
        .map(({ name }) => name),
      ...groups
        .filter(({ group, pid }) => here.groups.localMembers(group).some((each) => each.pid === pid))
        .filter(({ group }) => !this.#mayHaveLeft(group, begunMs))
        .filter(({ group, pid }) => !there.groups.members(group).some((each) => each.pid === pid))
        .map(({ group, pid }) => `${pid} in ${group}`),
    ];
  }
}

function isStanding({ names }: Pick<Tables, "names">, { name, revision }: Registration): boolean {
  return names.whereis(name)?.revision === revision;
}
