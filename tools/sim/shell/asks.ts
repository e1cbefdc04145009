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

/** The part of `NodePrograms` that the call checks need. */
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
  /** The calling process was running several handlers when it made the call. */
  readonly isTorn: boolean;
  readonly atMs: number;
  /** When the caller got the result or the error. */
  overAtMs: number | undefined;
  /** The call timed out or was aborted. */
  isGivenUp: boolean;
  /** The error code, if the call failed without being cancelled. */
  failure: string | undefined;
  hasBegun: boolean;
}

/** The request message of a call that may time out or be aborted. */
interface Asked {
  readonly asked: number;
}

/** Without faults, a handler starts within this time, even behind queued messages. */
const AMPLE_MS = 2_000;

/** A handler that runs at least this long counts as blocking other calls. */
const LONG_MS = 1_000;

/** Time after a fault for two nodes to reconnect and send all their queued messages. */
const HEALING_MS = 8_000;

/** The fault kinds that can lose messages. */
const LOSING: ReadonlySet<Fault["kind"]> = new Set([
  "cut",
  "break",
  "deaf",
  "disconnect",
  "busRestart",
  "slowConsumer",
]);
const NEWS_MS = 3_000;
/** The longest heartbeat interval of any simulated node. */
const HEARTBEAT_MS = 1_500;

/**
 * Makes calls with a timeout or an abort signal, and checks that a cancelled call never starts its handler. Also covers
 * replies that are too large for the bus.
 */
export class Asks {
  readonly #record: RunRecord;
  readonly #programs: AskedPrograms;
  readonly #all: Ask[] = [];
  /** The start times of each process's call handlers. */
  readonly #begunAtMs = new Map<Pid, number[]>();

  constructor(record: RunRecord, programs: AskedPrograms) {
    this.#record = record;
    this.#programs = programs;
  }

  ask({ node, member, processes }: Program, asking: Asking): void {
    const from = processes[asking.process];
    const callee = this.#programs.at(asking.to.owner)?.processes[asking.to.process]?.pid;
    if (from === undefined || from.signal.aborted || callee === undefined) return;
    // A process with a concurrency of 1 would deadlock by calling itself.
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

  /** Handles a call on the callee's side. */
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

  /** Checks that pending calls to a node fail as soon as it is declared down, whatever their timeouts. */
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

  /** Checks that a call timed out on time. Allows for clocks that run up to 10% slow, and for paused nodes. */
  #inTime(asked: number, { asking, atMs, caller }: Ask): void {
    const tookMs = this.#record.world.nowMs - atMs;
    if (tookMs <= asking.withinMs * 1.25 + 1 || this.#record.wasDisturbed(atMs, atMs + tookMs, [caller.name]))
      return;
    this.#record.fail(
      "a caller waits no longer than it said",
      `ask ${asked}: ${tookMs.toFixed(1)} ms, not ${asking.withinMs}`,
    );
  }

  /** Checks that a call fails when its callee exits, whether or not the handler has started. */
  #endsWithItsCallee(asked: number, { asking, atMs, callee, caller, isGivenUp }: Ask): void {
    const endedAtMs = this.#programs.endedAtMs(callee);
    const record = this.#record;
    if (endedAtMs === undefined || endedAtMs < atMs || endedAtMs + AMPLE_MS > atMs + asking.withinMs) return;
    if (this.#wasTroubled(caller, callee, atMs, endedAtMs + AMPLE_MS)) return;
    record.mark("a callee ends while it is waited for");
    if (isGivenUp) record.fail("calls end when their callee does", `ask ${asked} to ${callee}`);
  }

  /** Checks that a draining node answers the calls it has already received before it stops. */
  #answeredBeforeItLeaves(asked: number, { atMs, callee, caller, failure }: Ask): void {
    const record = this.#record;
    const member = record.members.get(nodeOfPid(callee));
    const drain = member && this.#programs.drainOf(member);
    if (member === undefined || drain === undefined || this.#programs.endedAtMs(callee) !== undefined) return;
    // The call may have arrived after the drain ended.
    if (atMs + (caller === member ? 0 : this.#record.wayMs) >= drain.endedMs) return;
    if (this.#wasTroubled(caller, callee, atMs, drain.endedMs)) return;
    // This coverage point is too rare to require in 1,000 runs.
    record.mark("a node that drains was asked before");
    if (failure === "NO_SUCH_PROCESS" || failure === "NODE_DOWN")
      record.fail("who drains answers first", `ask ${asked} to ${callee}: ${failure}`);
  }

  /** True if a fault could have separated caller and callee in this period. On the same node, they can only be paused. */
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

  /** Checks that a call cycle error is justified. There is no cycle once the callee has moved on to another message. */
  #isCircle(asked: number, { atMs, callee, caller, isTorn }: Ask): void {
    const record = this.#record;
    record.mark("a call is refused as a circle");
    if (isTorn) record.fail("who does two things at once closes no circle", `ask ${asked} to ${callee}`);
    // A bus outage may have delayed the error.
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

  /** True if a fault may have hidden the call's cancellation from the callee. The cancellation is sent only once. */
  #isNewsLost({ asking, atMs }: Ask, overAtMs: number): boolean {
    const { plan, networkMs } = this.#record;
    const isLostBetween = (fromMs: number, untilMs: number): boolean =>
      plan.faults.some(
        (fault) =>
          LOSING.has(fault.kind) && fault.atMs <= untilMs + networkMs && endOf(fault) >= fromMs - networkMs,
      );
    // Nodes that have just reconnected cannot compare their clocks until the next heartbeat.
    if (asking.by === "time" && overAtMs >= atMs + asking.withinMs)
      return isLostBetween(atMs - HEARTBEAT_MS, overAtMs);
    return isLostBetween(overAtMs - NEWS_MS, overAtMs + NEWS_MS);
  }

  /** The longest time that the callee may need to notice that a call was cancelled. */
  #slackMs({ asking, isGivenUp }: Ask): number {
    // Only a cancelled call needs an allowance for clock drift. Other failures do not depend on a deadline.
    return this.#record.wayMs + (isGivenUp ? 0.2 * asking.withinMs : 0);
  }
}

function endOf(fault: Fault): number {
  return fault.atMs + ("forMs" in fault ? fault.forMs : 0);
}

export function isAsked(message: unknown): message is Asked {
  return typeof message === "object" && message !== null && "asked" in message;
}
