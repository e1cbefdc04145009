import { CallCircleError, CallFailedError, TimeoutError } from "../../../src/kernel/errors.ts";
import { type NodeId, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { Fault, Operation } from "../plan.ts";
import { FAULT_EFFECT_MS } from "../time-bounds.ts";
import type { Hands } from "./hands.ts";
import type { Program } from "./program.ts";
import type { Promises } from "./promises.ts";
import type { RunRecord } from "./record.ts";

type Asking = Extract<Operation, { kind: "ask" }>;

/** Of `Programs`, what concerns calls. */
interface AskedPrograms {
  readonly promises: Promises;
  at(place: number): Program | undefined;
  isRunning(pid: Pid): boolean;
  endedAtMs(pid: Pid): number | undefined;
  readonly hands: Hands;
  drainOf(member: NodeInstance): { readonly begunMs: number; readonly endedMs: number } | undefined;
}

interface Ask {
  readonly asking: Asking;
  readonly caller: NodeInstance;
  readonly callee: Pid;
  /** What the process that asks is doing besides may be any of several things. */
  readonly isTorn: boolean;
  readonly atMs: number;
  /** When its caller was told how it ended. */
  overAtMs: number | undefined;
  /** Nobody waited any longer. */
  isGivenUp: boolean;
  /** The code of any other error. */
  failure: string | undefined;
  hasBegun: boolean;
}

/** The message of a call that may end early. */
interface Asked {
  readonly asked: number;
}

/** Time enough for a handler to begin, whatever waits before it, where nothing goes wrong. */
const AMPLE_MS = 2_000;

/** What a process does for so long keeps others waiting. */
const LONG_MS = 1_000;

/** How long after a fault two nodes have found each other again, and all that waited for that has been sent. */
const HEALING_MS = 8_000;

/** Faults by which messages are lost, and how long after them what waited is under way. */
const LOSING: ReadonlySet<Fault["kind"]> = new Set([
  "cut",
  "break",
  "deaf",
  "disconnect",
  "busRestart",
  "slowConsumer",
]);
const NEWS_MS = 3_000;
/** Of every node here, at the latest. */
const HEARTBEAT_MS = 1_500;

/** Calls that their callers give up: a handler that has not begun by then never does. And answers that the bus cannot carry. */
export class Asks {
  readonly #record: RunRecord;
  readonly #programs: AskedPrograms;
  readonly #all: Ask[] = [];
  /** When each process began what it was asked. */
  readonly #begunAtMs = new Map<Pid, number[]>();

  constructor(record: RunRecord, programs: AskedPrograms) {
    this.#record = record;
    this.#programs = programs;
  }

  ask({ node, member, processes }: Program, asking: Asking): void {
    const from = processes[asking.process];
    const callee = this.#programs.at(asking.to.owner)?.processes[asking.to.process]?.pid;
    if (from === undefined || from.signal.aborted || callee === undefined) return;
    // Whoever can do one thing at a time would wait for itself.
    if (callee === from.pid && this.#programs.hands.mostOf(callee) === 1) return;
    const { nowMs } = this.#record.world;
    const ask: Ask = {
      ...{ asking, caller: member, callee, atMs: nowMs, isTorn: this.#programs.hands.atWork(from.pid) > 1 },
      ...{ overAtMs: undefined, isGivenUp: false, failure: undefined, hasBegun: false },
    };
    const asked = this.#all.push(ask) - 1;
    const { answerBytes, withinMs, by } = asking;
    const takingBack = new AbortController();
    const takenBack = new TimeoutError("a program's patience", withinMs);
    if (by === "signal") member.clock.after(withinMs, () => takingBack.abort(takenBack));
    const limits = by === "signal" ? { signal: takingBack.signal } : { timeoutMs: withinMs };
    const call = node.call(callee, { asked } satisfies Asked, { ...limits, from: from.pid });
    const outcome = call.catch((error: unknown) => {
      if (!(error instanceof TimeoutError)) throw error;
      ask.isGivenUp = true;
      this.#record.mark(`a caller gives up, by ${by}`);
    });
    this.#programs.promises.watch(
      member,
      `ask ${asked}`,
      outcome.finally(() => {
        ask.overAtMs = this.#record.world.nowMs;
        if (by === "time" && ask.isGivenUp) this.#inTime(asked, ask);
      }),
      {
        result: (value) => {
          if (!ask.isGivenUp && (typeof value !== "string" || value.length !== answerBytes))
            this.#record.fail("a call is answered by what its handler returned", `ask ${asked}`);
        },
        error: (error) => {
          ask.failure = error.code;
          this.#failed(asked, ask, error);
        },
      },
    );
  }

  /** What the handler does. */
  async begin(callee: Pid, { asked }: Asked): Promise<string> {
    const record = this.#record;
    const ask = this.#all[asked];
    if (ask === undefined || ask.callee !== callee) {
      record.fail("messages come as they were sent", `ask ${asked} to ${callee}`);
      return "";
    }
    record.observe(callee, `begins ask ${asked}`);
    if (ask.hasBegun) record.fail("messages of a pair keep their order and come once", `ask ${asked} again`);
    ask.hasBegun = true;
    const { nowMs } = record.world;
    this.#begunAtMs.set(callee, [...(this.#begunAtMs.get(callee) ?? []), nowMs]);
    if (
      ask.overAtMs !== undefined &&
      nowMs > ask.overAtMs + this.#slackMs(ask) &&
      !this.#isNewsLost(ask, ask.overAtMs)
    )
      record.fail(
        "a call that is over is not begun",
        `ask ${asked} was over at ${ask.overAtMs.toFixed(1)} ms; ${callee} begins at ${nowMs.toFixed(1)}`,
      );
    this.#programs.hands.checkPrompt(callee, `ask ${asked}`, ask.caller, ask.atMs);
    const { holdMs, answerBytes } = ask.asking;
    const owner = record.members.get(nodeOfPid(callee));
    if (holdMs > 0) await new Promise<void>((resolve) => owner?.clock.after(holdMs, resolve));
    return "a".repeat(answerBytes);
  }

  /** Whoever waits for a process there learns now that it will not answer, however long it might have taken. */
  nodeDown(caller: NodeInstance, node: NodeId): void {
    const waiting = this.#all.filter(
      (ask) => ask.caller === caller && nodeOfPid(ask.callee) === node && ask.overAtMs === undefined,
    );
    if (waiting.length > 1) this.#record.mark("several calls end with their callee's node");
    caller.clock.after(1, () => {
      const left = waiting.find(({ overAtMs }) => overAtMs === undefined);
      if (left !== undefined)
        this.#record.fail(
          "calls end when their callee's node is given up",
          `one to ${left.callee}, of ${caller.name}`,
        );
    });
  }

  atRest(): void {
    const record = this.#record;
    for (const [asked, ask] of this.#all.entries()) {
      this.#endsWithItsCallee(asked, ask);
      this.#answeredBeforeItLeaves(asked, ask);
      const { asking, atMs, callee, caller, hasBegun, isGivenUp } = ask;
      if (!isGivenUp || asking.withinMs < AMPLE_MS || !this.#programs.isRunning(callee)) continue;
      if (this.wasKeptBusy(callee, atMs, asking.withinMs, ask)) continue;
      const names = [caller.name, record.members.get(nodeOfPid(callee))?.name ?? ""];
      if (record.wasDisturbed(atMs - FAULT_EFFECT_MS, atMs + asking.withinMs, names)) continue;
      const rule = hasBegun
        ? "a caller is told why there is no answer"
        : "a call begins while its caller waits";
      record.fail(rule, `ask ${asked} to ${callee}`);
    }
  }

  /** True if other long calls occupied all handlers of the callee around the time of a call. */
  wasKeptBusy(callee: Pid, atMs: number, withinMs: number, except?: Ask): boolean {
    const others = this.#all.filter(
      (other) =>
        other !== except &&
        other.callee === callee &&
        other.asking.holdMs >= LONG_MS &&
        Math.abs(other.atMs - atMs) <= AMPLE_MS + withinMs,
    );
    return others.length >= this.#programs.hands.mostOf(callee);
  }

  /** Clocks run up to a tenth too slow, and those that stand still are excused. */
  #inTime(asked: number, { asking, atMs, caller }: Ask): void {
    const tookMs = this.#record.world.nowMs - atMs;
    if (tookMs <= asking.withinMs * 1.25 + 1 || this.#record.wasDisturbed(atMs, atMs + tookMs, [caller.name]))
      return;
    this.#record.fail(
      "a caller waits no longer than it said",
      `ask ${asked}: ${tookMs.toFixed(1)} ms, not ${asking.withinMs}`,
    );
  }

  /** Whoever waits for a process that ends is told so, whether its call has begun or not. */
  #endsWithItsCallee(asked: number, { asking, atMs, callee, caller, isGivenUp }: Ask): void {
    const endedAtMs = this.#programs.endedAtMs(callee);
    const record = this.#record;
    if (endedAtMs === undefined || endedAtMs < atMs || endedAtMs + AMPLE_MS > atMs + asking.withinMs) return;
    if (this.#wasTroubled(caller, callee, atMs, endedAtMs + AMPLE_MS)) return;
    record.mark("a callee ends while it is waited for");
    if (isGivenUp) record.fail("calls end when their callee does", `ask ${asked} to ${callee}`);
  }

  /** A node that drains stops when its processes have answered what they were asked before. */
  #answeredBeforeItLeaves(asked: number, { atMs, callee, caller, failure }: Ask): void {
    const record = this.#record;
    const member = record.members.get(nodeOfPid(callee));
    const drain = member && this.#programs.drainOf(member);
    if (member === undefined || drain === undefined || this.#programs.endedAtMs(callee) !== undefined) return;
    // It may have come too late.
    if (atMs + (caller === member ? 0 : this.#record.wayMs) >= drain.endedMs) return;
    if (this.#wasTroubled(caller, callee, atMs, drain.endedMs)) return;
    // Too rare to be asked of 1,000 runs.
    record.mark("a node that drains was asked before");
    if (failure === "NO_SUCH_PROCESS" || failure === "NODE_DOWN")
      record.fail("who drains answers first", `ask ${asked} to ${callee}: ${failure}`);
  }

  /** Whether something could part them meanwhile. Two of one node are parted by nothing, but may stand still. */
  #wasTroubled(caller: NodeInstance, callee: Pid, fromMs: number, untilMs: number): boolean {
    const record = this.#record;
    const other = record.members.get(nodeOfPid(callee));
    if (other === undefined) return true;
    const sinceMs = other === caller ? fromMs : fromMs - HEALING_MS;
    return record.wasDisturbed(sinceMs, untilMs, [caller.name, other.name]);
  }

  #failed(asked: number, ask: Ask, error: Error): void {
    if (error instanceof CallCircleError) this.#isCircle(asked, ask);
    if (!(error instanceof CallFailedError)) return;
    const { asking, hasBegun } = ask;
    const { network } = this.#record.world;
    if (hasBegun && asking.answerBytes >= network.maxPayload / 2)
      this.#record.mark("an answer is too large for the bus");
    else this.#record.fail("a call fails only where its handler does", `ask ${asked}: ${error.message}`);
  }

  /** Whoever has gone on to another message since it was asked waits for no answer to that call. */
  #isCircle(asked: number, { atMs, callee, caller, isTorn }: Ask): void {
    const record = this.#record;
    record.mark("a call is refused as a circle");
    if (isTorn) record.fail("who does two things at once closes no circle", `ask ${asked} to ${callee}`);
    // The news of it may have waited for the bus.
    if (this.#wasTroubled(caller, callee, atMs, record.world.nowMs)) return;
    const toldAtMs = record.world.nowMs - this.#record.wayMs;
    const goneOnAtMs = this.#begunAtMs
      .get(callee)
      ?.find((begunAtMs) => begunAtMs > atMs && begunAtMs < toldAtMs);
    if (goneOnAtMs !== undefined)
      record.fail(
        "a call is a circle only while its callee is busy with what led to it",
        `ask ${asked} to ${callee}, which went on at ${goneOnAtMs.toFixed(1)} ms`,
      );
  }

  /** That a call is over before its time is up has to be told, and is told once. */
  #isNewsLost({ asking, atMs }: Ask, overAtMs: number): boolean {
    const { plan, networkMs } = this.#record;
    const isLostBetween = (fromMs: number, untilMs: number): boolean =>
      plan.faults.some(
        (fault) =>
          LOSING.has(fault.kind) && fault.atMs <= untilMs + networkMs && endOf(fault) >= fromMs - networkMs,
      );
    // Those who have just met again know nothing of each other's clocks before a heartbeat has come.
    if (asking.by === "time" && overAtMs >= atMs + asking.withinMs)
      return isLostBetween(atMs - HEARTBEAT_MS, overAtMs);
    return isLostBetween(overAtMs - NEWS_MS, overAtMs + NEWS_MS);
  }

  /** How late it may seem to its callee that a call was given up. */
  #slackMs({ asking, isGivenUp }: Ask): number {
    // Or that its node was: that is told, and no clock is asked.
    return this.#record.wayMs + (isGivenUp ? 0.2 * asking.withinMs : 0);
  }
}

function endOf(fault: Fault): number {
  return fault.atMs + ("forMs" in fault ? fault.forMs : 0);
}

export function isAsked(message: unknown): message is Asked {
  return typeof message === "object" && message !== null && "asked" in message;
}
