import type { Contestant, Findings, ItemBytes, Round } from "../contest.ts";
import type { Cost } from "../measuring/cost.ts";
import type { Command, Done, Setup, Step } from "./protocol.ts";
import { type SpareWorkers, WorkerProcess } from "./worker-process.ts";

export interface CrewOptions extends Omit<Setup, "kind" | "index"> {
  readonly program: string;
  readonly places: number;
  /** Takes workers from there, and leaves them there in the end. */
  readonly spare: SpareWorkers | undefined;
  /** For Node itself, in the worker with this index. */
  nodeOptions(index: number): readonly string[];
}

/** What came of one round of one contestant. */
export interface Lap extends Span {
  readonly sent: ItemBytes;
  readonly findings: Findings;
  /** Of all processes together. */
  readonly cost: Cost;
}

/** In milliseconds since the machine started, on the clock of the timestamps in a CPU profile. */
export interface Span {
  readonly beganMs: number;
  readonly endedMs: number;
}

export type RoundRunner = Pick<Crew, "open" | "race" | "stop">;

/** The processes of one contest. */
export class Crew implements AsyncDisposable {
  #workers: readonly WorkerProcess[];

  readonly #spare: SpareWorkers | undefined;

  private constructor(workers: readonly WorkerProcess[], spare: SpareWorkers | undefined) {
    this.#workers = workers;
    this.#spare = spare;
  }

  static async start({ program, places, spare, nodeOptions, ...shared }: CrewOptions): Promise<Crew> {
    const workers = Array.from(
      { length: places },
      (_, index) => spare?.take() ?? new WorkerProcess(program, nodeOptions(index)),
    );
    const crew = new Crew(workers, spare);
    try {
      await Promise.all(workers.map((worker, index) => worker.begin({ kind: "setup", index, ...shared })));
      return crew;
    } catch (error) {
      await crew[Symbol.asyncDispose]();
      throw error;
    }
  }

  async open(contestant: Contestant): Promise<void> {
    await this.#askAll({ kind: "open", contestant: contestant.name });
  }

  /** One round of one contestant: from the moment its sender begins, until the last process has everything. */
  async race(contestant: Contestant, round: Round): Promise<Lap> {
    const command = (step: Step): Command => ({ kind: "step", contestant: contestant.name, step, round });
    await this.#askAll(command("prepare"));
    const arriving = this.#askAll(command("arrived"));
    const [sending, arrived] = await Promise.all([this.#sender.ask(command("send")), arriving]);
    // Only now: a node sends what it has written at the end of a turn, when it shows it itself already.
    const tallies = await this.#askAll({ kind: "tally" });
    const { sent } = tallies[0] ?? sending;
    const total = (key: keyof Cost): number =>
      tallies.reduce((sum, done) => sum + (done.cost?.[key] ?? 0), 0);
    const cost = { cpuMicroseconds: total("cpuMicroseconds"), allocatedBytes: total("allocatedBytes") };
    await this.#askAll(command("clear"));
    const all = [sending, ...arrived];
    const endedMs = Math.max(...all.map((done) => done.endedMs));
    const measured = all.find((done) => done.findings.figure !== undefined);
    const findings = {
      ...measured?.findings,
      extras: highest(all.map((done) => done.findings.extras ?? {})),
    };
    return { beganMs: sending.beganMs, endedMs, sent, findings, cost: findings.cost ?? cost };
  }

  /** In good order: whoever is not kept for the next contest writes its CPU profile, if it has one. */
  async stop(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.end()));
    if (this.#spare === undefined) await Promise.all(this.#workers.map((worker) => worker.stop()));
    else this.#spare.add(this.#workers);
    this.#workers = [];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker[Symbol.asyncDispose]()));
  }

  get #sender(): WorkerProcess {
    const [sender] = this.#workers;
    if (sender === undefined) throw new Error("a crew has at least one worker");
    return sender;
  }

  #askAll(command: Command): Promise<readonly Done[]> {
    return Promise.all(this.#workers.map((worker) => worker.ask(command)));
  }
}

function highest(all: readonly Readonly<Record<string, number>>[]): Readonly<Record<string, number>> {
  const found = new Map<string, number>();
  for (const [name, figure] of all.flatMap((each) => Object.entries(each))) {
    found.set(name, Math.max(figure, found.get(name) ?? figure));
  }
  return Object.fromEntries(found);
}
