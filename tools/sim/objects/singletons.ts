import type { Role, Running, Singleton } from "../../../src/features/singleton/types.ts";
import { pause } from "../../../src/kernel/clock.ts";
import { RollcallError } from "../../../src/kernel/errors.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { type RunContext, stackOf } from "./context.ts";
import type { Hangs } from "./hangs.ts";
import type { Holders } from "./holders.ts";
import { isGentle, type ObjectPlan } from "./plan.ts";
import { HANDED, MOVES_ON, NO_SURPRISE, ONE_HOLDER, ONE_RUNS } from "./rules.ts";

const NAME = "journal";
/** Until all nodes know that another one takes part. */
const KNOWN_MS = 2_000;
/** By then another node runs an available singleton whose `start` or `stop` hangs. */
export const MOVES_ON_MS = 35_000;

type Context = RunContext & { readonly hangs: Hangs; readonly holders: Holders };

interface Candidate {
  readonly member: NodeInstance;
  readonly singleton: Singleton;
  readonly sinceMs: number;
  isLeaving: boolean;
}

/** One singleton, in which all nodes take part. Its state is a list: each instance adds itself, and each call adds an entry. */
export class Singletons {
  readonly #world: Context;
  readonly #settings: NonNullable<ObjectPlan["singleton"]>;
  readonly #candidates = new Map<NodeInstance, Candidate>();
  readonly #instances: { readonly member: NodeInstance; readonly signal: AbortSignal }[] = [];
  /** What the last `stop` returned, and the candidates that could take it. */
  #left: { readonly entries: string; readonly heirs: readonly Candidate[] } | undefined;
  /** Entries whose call was answered by the present instance, or by those that it has its state from. */
  #answered: string[] = [];
  /** The `start` or `stop` that is running. */
  #working: string | undefined;
  /** Whether nothing but hanging callbacks disturbs the nodes. */
  readonly #onlyHangs: boolean;

  constructor(world: Context, settings: NonNullable<ObjectPlan["singleton"]>) {
    this.#world = world;
    this.#settings = settings;
    const { faults, operations } = world.plan;
    this.#onlyHangs = faults.every(({ kind }) => kind === "hang") && isGentle({ faults: [], operations });
  }

  get lastStarter(): NodeInstance | undefined {
    return this.#instances.at(-1)?.member;
  }

  join(member: NodeInstance): void {
    if (member.state !== "running" || member.node === undefined) return;
    const { strict } = this.#settings;
    const singleton = member.node.singleton<string[]>(NAME, (role) => this.#start(member, role), { strict });
    this.#candidates.set(member, { member, singleton, sinceMs: this.#world.nodes.nowMs, isLeaving: false });
  }

  async leaveAndJoin(member: NodeInstance): Promise<void> {
    const candidate = this.#candidates.get(member);
    if (candidate === undefined || candidate.isLeaving) return;
    candidate.isLeaving = true;
    await candidate.singleton.leave();
    this.join(member);
  }

  /** @returns whether it was answered */
  async call({ name, node }: NodeInstance, entry: string): Promise<boolean> {
    try {
      await node?.call(this.#settings.strict ? { strictName: NAME } : { name: NAME }, entry);
      this.#world.see(name, `is told that ${NAME} has ${entry}`);
      return true;
    } catch (error) {
      if (!(error instanceof RollcallError)) this.#world.fail(NO_SURPRISE, stackOf(error));
      return false;
    }
  }

  /** Exactly one runs, and all nodes reach it. Then all leave. */
  async checkAtRest(): Promise<void> {
    const candidates = [...this.#candidates.values()].filter(takesPart);
    const running = this.#instances.filter(
      ({ member, signal }) => member.state !== "gone" && !signal.aborted,
    );
    const saying = candidates.filter(({ singleton }) => singleton.runsHere);
    if (running.length !== 1 || saying.length !== 1)
      this.#world.fail(ONE_RUNS, `${running.length} run, and ${saying.length} say so`);
    for (const { member } of candidates)
      if (!(await this.call(member, "last"))) this.#world.fail(ONE_RUNS, `${member.name} cannot call it`);
    for (const candidate of candidates) candidate.isLeaving = true;
    await Promise.all(candidates.map(({ singleton }) => singleton.leave()));
  }

  async #start(member: NodeInstance, role: Role<string[]>): Promise<Running<string[]>> {
    if (member.state === "gone") return {};
    const world = this.#world;
    const { strict, workMs } = this.#settings;
    world.see(member.name, `starts ${NAME} with ${role.handed}`);
    world.marks.add(`a singleton starts: ${strict ? "strict" : "available"}`);
    if (strict ? world.hasSoundClocks : world.isGentle) world.holders.begin(member, NAME, role);
    if (strict && this.#onlyHangs && this.#working !== undefined)
      world.fail(ONE_HOLDER, `${member.name} starts ${NAME} during ${this.#working}`);
    this.#checkHanded(member, role.handed);
    this.#instances.push({ member, signal: role.signal });
    // Changed in place: `handed` is the successor's own copy.
    const entries = role.handed ?? [];
    entries.push(member.name);
    await this.#work(member, "start");
    return {
      handle: async (entry) => {
        await pause(member.clock, workMs);
        entries.push(String(entry));
        this.#answered.push(String(entry));
      },
      stop: async () => {
        const state = [...entries];
        await this.#work(member, "stop");
        const lost = this.#answered.find((entry) => !state.includes(entry));
        if (world.isGentle && lost !== undefined) world.fail(HANDED, `${lost} came after stop() began`);
        this.#left = { entries: state.join(), heirs: this.#heirsOf(member) };
        return state;
      },
    };
  }

  #checkHanded(member: NodeInstance, handed: readonly string[] | undefined): void {
    const left = this.#left;
    this.#left = undefined;
    if (handed === undefined) this.#answered = [];
    else this.#world.marks.add("a singleton is handed a state");
    const isOwed = handed !== undefined || left?.heirs.some(takesPart) === true;
    if (this.#world.isGentle && isOwed && handed?.join() !== left?.entries)
      this.#world.fail(HANDED, `${member.name} got ${handed}, and not ${left?.entries}`);
  }

  async #work(member: NodeInstance, callback: "start" | "stop"): Promise<void> {
    const { hangs, nodes } = this.#world;
    const hanging = hangs.enter(member, callback, NAME);
    let isOver = false;
    this.#working = `${callback} on ${member.name}`;
    if (hanging !== undefined && this.#onlyHangs && !this.#settings.strict) {
      const started = this.#instances.length;
      nodes.clock.after(MOVES_ON_MS, () => {
        if (isOver || nodes.present.length === 1) return;
        this.#world.marks.add("a singleton moves on from a hang");
        if (this.#instances.length === started)
          this.#world.fail(MOVES_ON, `${callback} has hung on ${member.name} for ${MOVES_ON_MS} ms`);
      });
    }
    await (hanging ?? pause(member.clock, this.#settings.workMs));
    isOver = true;
    this.#working = undefined;
  }

  #heirsOf(member: NodeInstance): readonly Candidate[] {
    const knownMs = this.#world.nodes.nowMs - KNOWN_MS;
    return [...this.#candidates.values()].filter((each) => each.member !== member && each.sinceMs < knownMs);
  }
}

function takesPart({ isLeaving, member }: Candidate): boolean {
  return !isLeaving && member.state === "running";
}
