import type { Vote } from "../requests.ts";
import type { QuorumCore } from "./core.ts";
import type { HeldNames } from "./held-names.ts";
import { enoughAtMs, quorumOf } from "./kept-out.ts";
import type { Questions } from "./questions.ts";
import type { ServerLink } from "./server-link.ts";
import type { Refusal, Refusing } from "./types.ts";
import type { BallotWindow } from "./window.ts";

/** How long a command waits for a majority to respond, in multiples of `requestMs`. A new node has to connect first. */
const PATIENCE = 2;

/** The parts of the quorum machine that commands use. */
export interface CommandPort {
  readonly core: QuorumCore;
  readonly links: readonly ServerLink[];
  readonly held: HeldNames;
  readonly questions: Questions;
  readonly window: BallotWindow;
  /** Returns the number of this node's commands that are queued for a name. */
  waiters(): number;
  /** Notifies the node that the name is reserved for. */
  passOn(owner: string, name: string): void;
  /** Called when the command has finished. */
  ended(command: Command): void;
}

/** A running `acquire` or `lookup`. */
export abstract class Command {
  readonly id: number;
  readonly name: string;
  protected readonly port: CommandPort;
  readonly #withdraw: () => void;
  readonly #begunMs: number;
  readonly #endsAtMs: number;
  #wake: (() => void) | undefined;
  #hasEnded = false;
  /** True if the last attempt could not determine whether the name is held. */
  protected isUnclear = false;
  /** Set if servers were out of space at the last attempt. The command keeps trying, because space may become free. */
  protected full: Refusing | undefined;
  /** If true, the command waits for a quorum until its own timeout. Otherwise it is refused after a shorter time. */
  protected isPatient = false;
  /** True while too few servers are usable or replying. */
  #isStuck = false;
  /** When the command stops waiting for a majority to respond. */
  #patientUntilMs: number | undefined;
  #withdrawPatience: (() => void) | undefined;

  constructor(port: CommandPort, id: number, name: string, timeoutMs: number) {
    this.port = port;
    this.id = id;
    this.name = name;
    const { core } = port;
    this.#begunMs = core.now.monotonicMs;
    this.#endsAtMs = this.#begunMs + timeoutMs;
    this.#withdraw = core.after(timeoutMs, () => this.refuse(this.#overdue()));
  }

  /** Called when more servers may have become usable. */
  linksChanged(): void {
    if (this.#isStuck && !this.#hasEnded) this.attempt();
  }

  abstract attempt(): void;

  /** Undoes the command's work so far. */
  protected abstract giveUp(): void;

  cancel(): void {
    this.giveUp();
    this.end();
  }

  protected refuse(refusal: Refusal): void {
    this.giveUp();
    this.end();
    this.port.core.emit({ kind: "refused", command: this.id, refusal });
  }

  protected end(): void {
    this.#hasEnded = true;
    this.#withdraw();
    this.#withdrawPatience?.();
    this.#wake?.();
    this.port.ended(this);
  }

  protected get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** Schedules `run` after the delay, replacing the previously scheduled step. */
  protected wakeAfter(delayMs: number, run: () => void): void {
    this.#wake?.();
    if (!this.#hasEnded) this.#wake = this.port.core.after(delayMs, run);
  }

  protected stayAwake(): void {
    this.#wake?.();
    this.#wake = undefined;
  }

  protected usable(): readonly ServerLink[] {
    return this.port.links.filter((link) => link.isUsable);
  }

  /**
   * Returns true if `reached` servers are less than a majority. The command then waits a limited time for more.
   * @param sinceMs when the shortage began
   */
  protected areTooFew(reached: number, sinceMs = this.port.core.now.monotonicMs): boolean {
    const { core } = this.port;
    const { requestMs } = core.times;
    const nowMs = core.now.monotonicMs;
    this.#isStuck = reached < core.needed;
    if (!this.#isStuck || this.isPatient) return this.#isStuck;
    // Do not count time spent waiting for silent servers: they may be overloaded, or this node may have stalled.
    const askedMs = nowMs - sinceMs < requestMs ? sinceMs : nowMs;
    this.#patientUntilMs ??= askedMs + PATIENCE * requestMs;
    const leftMs = this.#patientUntilMs - nowMs;
    if (leftMs <= 0) {
      this.#waitForGuards(reached);
      return true;
    }
    this.#withdrawPatience ??= core.after(leftMs, () => {
      this.#withdrawPatience = undefined;
      // If the command is not stuck, requests are in flight, and it decides when they are answered or time out.
      if (this.#isStuck) this.attempt();
    });
    return true;
  }

  /**
   * Like `areTooFew`, but counts only servers that answered successfully. Being reachable is not enough: a JetStream log without
   * a leader, for example, fails every request immediately.
   * @param sinceMs when the requests were sent
   */
  protected haveTooFewAnswered(sinceMs: number): boolean {
    if (this.areTooFew(this.#answering(sinceMs), sinceMs)) return true;
    this.#patientUntilMs = undefined;
    this.#withdrawPatience?.();
    this.#withdrawPatience = undefined;
    return false;
  }

  /** Waits for guard periods (of restarted servers, for example) if enough of them end before the timeout. Otherwise refuses. */
  #waitForGuards(reached: number): void {
    const { core, links } = this.port;
    const overMs = enoughAtMs(links, core.needed - reached);
    // Allow one more request time for setting the token floor and opening sessions.
    const leftMs = overMs + core.times.requestMs - core.now.monotonicMs;
    if (overMs >= this.#endsAtMs || leftMs <= 0) {
      this.refuse({ kind: "noQuorum", ...quorumOf(core, links, reached) });
      return;
    }
    this.#withdrawPatience?.();
    this.#withdrawPatience = core.after(leftMs, () => this.attempt());
  }

  #answering(sinceMs: number): number {
    const { links } = this.port;
    return links.filter((link) => link.answersSince(sinceMs) && link.keepsOutUntilMs === undefined).length;
  }

  /** Asks the possible holder directly when the votes are inconclusive. `then` is not called if the command has ended by then. */
  protected askHolder(vote: Vote, then: (holds: boolean | undefined) => void): void {
    this.port.questions.ask(vote, this.name, (holds) => {
      if (!this.#hasEnded) then(holds);
    });
  }

  #overdue(): Refusal {
    const { core, links } = this.port;
    const reached = this.usable().filter((link) => link.answersSince(this.#begunMs)).length;
    if (reached < core.needed) return { kind: "noQuorum", ...quorumOf(core, links, reached) };
    if (this.full !== undefined) {
      const others = Math.max(0, reached - this.full.servers);
      return { kind: "noQuorum", ...quorumOf(core, links, others), refusing: this.full };
    }
    return this.isUnclear ? { kind: "indeterminate" } : { kind: "timeout" };
  }
}
