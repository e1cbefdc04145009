import { NameTakenError, TimeoutError } from "../../../src/kernel/errors.ts";
import { nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { Operation } from "../plan.ts";
import { isPartitionFreePlan } from "../plan-predicates.ts";
import { CountedSignal } from "./counted-signal.ts";
import type { Program } from "./program.ts";
import type { Programs } from "./programs.ts";
import type { RunRecord } from "./record.ts";

type Claiming = Extract<Operation, { kind: "claim" }>;

interface Claim {
  readonly program: Program;
  readonly claiming: Claiming;
  readonly pid: Pid;
  readonly meta: string;
  readonly atMs: number;
  state: "open" | "held" | "released" | "refused" | "given up";
  /** An earlier release of this name by the same process was in flight, and may have released this claim too. */
  mayBeReleased: boolean;
}

/** An `unregister` request for a name. `untilMs` is when it was answered. */
interface Release {
  readonly name: string;
  readonly pid: Pid;
  untilMs: number;
}

/** Without faults, a released name passes to the next waiting process within this time. */
const TURN_MS = 1_500;

/** Uses names as locks, and checks that each has one holder at a time and that waiting processes eventually get it. */
export class Claims {
  readonly #record: RunRecord;
  readonly #programs: Programs;
  readonly #all: Claim[] = [];
  /** When each name was last released by its holder. */
  readonly #freeSinceMs = new Map<string, number>();
  readonly #releases: Release[] = [];

  constructor(record: RunRecord, programs: Programs) {
    this.#record = record;
    this.#programs = programs;
  }

  begin(program: Program, claiming: Claiming): void {
    const pid = this.#programs.at(claiming.owner)?.processes[claiming.process]?.pid;
    if (pid === undefined) return;
    const { by, name, waits, withinMs } = claiming;
    const { member, node } = program;
    const meta = `claim ${this.#all.length}`;
    const { nowMs: atMs } = this.#record.world;
    const claim: Claim = { program, claiming, pid, meta, atMs, state: "open", mayBeReleased: false };
    this.#all.push(claim);
    const ending = new CountedSignal();
    const reason = new TimeoutError("a program's patience", withinMs);
    if (by === "signal") member.clock.after(withinMs, () => ending.abort(reason));
    const limits = by === "signal" ? { signal: ending.signal } : { timeoutMs: withinMs };
    const registered = node.names.register(name, pid, { meta, wait: waits, ...limits }).then(
      (registration) => this.#held(claim, registration),
      (error: unknown) => {
        if (!(error instanceof TimeoutError)) throw error;
        claim.state = "given up";
        if (by === "signal" && error !== reason)
          this.#record.fail("who gives up is told its own reason", `${meta}: ${error.message}`);
        this.#inVain(claim);
      },
    );
    const settled = registered.finally(() => {
      if (!ending.signal.aborted && ending.listeners > 0)
        this.#record.fail("who has ended lets go of its signal", meta);
    });
    this.#programs.promises.watch(member, meta, settled, {
      error: (error) => {
        claim.state = "refused";
        if (waits && error instanceof NameTakenError)
          this.#record.fail("who waits for a name is not refused it", `${name}: ${error.message}`);
      },
    });
  }

  /** Checks that cancelled claims left no registration behind. */
  atRest(): void {
    for (const { claiming, pid, program, state } of this.#all) {
      if (state !== "given up" || program.member.state !== "running") continue;
      const found = program.node.names.whereis(claiming.name);
      const isWanted = this.#all.some(
        (other) => other.pid === pid && other.claiming.name === claiming.name && other.state !== "given up",
      );
      if (found?.pid === pid && !isWanted)
        this.#record.fail("what was given up does not stand", `${claiming.name} of ${pid}`);
    }
  }

  #held(claim: Claim, { meta, name, pid }: Registration): void {
    const { claiming, program } = claim;
    const { node } = program;
    // If the claim wins a name clash before it is answered, it carries the metadata that the resolver chose.
    const isMeant = meta === claim.meta || this.#programs.judge.hasSaid(name, pid, meta);
    if (name !== claiming.name || pid !== claim.pid || !isMeant)
      this.#record.fail("a registration is what was asked for", `${name}, ${pid}, ${JSON.stringify(meta)}`);
    const others = this.#all.filter(
      (other) => other !== claim && other.pid !== pid && this.#holds(other, name) && !other.mayBeReleased,
    );
    if (others.length > 0 && isPartitionFreePlan(this.#record.plan))
      this.#record.fail("one at a time holds a name", `${name}: ${pid}, and ${others[0]?.pid}`);
    claim.state = "held";
    claim.mayBeReleased = this.#releases.some(
      (release) => release.name === name && release.pid === pid && release.untilMs >= claim.atMs,
    );
    this.#record.mark(claiming.waits ? "a name is had by who waits" : "a name is had at once");
    program.member.clock.after(claiming.keepsMs, () => {
      if (program.member.state !== "running" || claim.state !== "held") return;
      for (const each of this.#all) if (each.pid === pid && this.#holds(each, name)) each.state = "released";
      this.#freeSinceMs.set(name, this.#record.world.nowMs);
      const release: Release = { name, pid, untilMs: Number.POSITIVE_INFINITY };
      this.#releases.push(release);
      const released = node.names.unregister(name, { pid });
      this.#programs.promises.watch(program.member, `unregister ${name}`, released, {
        result: () => {
          release.untilMs = this.#record.world.nowMs;
        },
      });
    });
  }

  #holds({ claiming, pid, state }: Claim, name: string): boolean {
    return state === "held" && claiming.name === name && this.#programs.isRunning(pid);
  }

  /** Checks that a claim timed out only because another process held the name, or had held it recently. */
  #inVain({ atMs, claiming, meta, pid }: Claim): void {
    const { isCalm, world } = this.#record;
    const { name, withinMs } = claiming;
    this.#record.mark("a name is waited for in vain");
    if (!isCalm || withinMs < TURN_MS || !this.#programs.isRunning(pid)) return;
    if (this.#all.some((other) => this.#holds(other, name))) return;
    const freeSinceMs = Math.max(atMs, this.#freeSinceMs.get(name) ?? 0, this.#lastEndMs(name));
    if (world.nowMs - freeSinceMs > TURN_MS)
      this.#record.fail("who waits for a name has its turn", `${meta}: ${name} is free`);
  }

  /** When the last holder of this name exited. */
  #lastEndMs(name: string): number {
    const ends = this.#all
      .filter(({ claiming, state }) => claiming.name === name && state === "held")
      .map(({ pid }) => {
        const isGone = this.#record.members.get(nodeOfPid(pid))?.state !== "running";
        return isGone ? this.#record.world.nowMs : (this.#programs.endedAtMs(pid) ?? 0);
      });
    return Math.max(0, ...ends);
  }
}
