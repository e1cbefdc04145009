import { InvalidArgumentError } from "../../../../kernel/errors/errors.ts";
import { runCaught } from "../../../../kernel/user-code.ts";
import { Value } from "../../../../kernel/values/value.ts";
import type { RunQueue } from "../../../../runtime/scheduling/run-queue.ts";
import type { Span } from "../../../../runtime/telemetry/tracer.ts";
import { ID_REUSED, NOT_STARTED } from "../../messages.ts";
import type { Turn } from "../../turn.ts";
import type { ActivationHost } from "./activation-host.ts";
import { droppedAnswerError, readFailure } from "./answers.ts";
import type { MemoryAccount } from "./memory-account.ts";
import type { ObjectState } from "./object-state.ts";
import type { Saver } from "./saver.ts";
import type { Snapshot } from "./snapshot.ts";

/** Estimated memory of a waiting call without its result, and of a waiting effect without its state. */
const WAITING_BYTES = { call: 1_024, effect: 256 } as const;

const EFFECT_FAILED = "A self.after() callback of an object threw an error.";
/** An arrow function without parameters. Unlike other functions of length 0, it has no way to see an argument. */
const IGNORES_ARGUMENTS = /^(?:async\s*)?\(\s*\)\s*=>/;

type Effect = (state: never) => unknown;

interface Owner {
  readonly state: ObjectState;
  readonly saver: Saver;
  readonly account: MemoryAccount;
  readonly runQueue: RunQueue;
  /** Number of effects whose changes are saved but that are still in the run queue. Replies queue behind them. */
  deferredEffects: number;
  runUnqueued(name: string, callback: () => unknown): unknown;
  warn(message: string, error: unknown, span: Span | undefined): void;
}

/** Replies to a call once all changes so far are saved. */
export function answerWhenSaved(owner: Owner, turn: Turn, answer: Value): void {
  const { account, saver } = owner;
  if (saver.isSaved && owner.deferredEffects === 0) {
    turn.answer(answer);
    return;
  }
  // Copy the result: even a short one is a view of a buffer that also holds the encoded state.
  const copy = answer.ownedCopy();
  const bytes = WAITING_BYTES.call + copy.bytes.length;
  turn.awaitSave?.();
  account.addBacklog(bytes);
  const send = (): void => {
    turn.answer(copy);
    account.releaseBacklog(bytes);
  };
  saver.whenSaved(
    () => (owner.deferredEffects === 0 ? send() : defer(owner, send)),
    (outcome) => turn.reportUnsaved(outcome),
  );
}

/** Replies to a repeated call with what the object remembers of it. @returns false if the call has to run */
export function answerIfRepeated(owner: Owner, turn: Turn, host: ActivationHost<never>): boolean {
  if (turn.id === undefined) return false;
  const known = owner.state.answerTo(turn.id, turn.firstSentMs);
  if (known === undefined) return false;
  const [, bytes, isDropped, , , digest] = known;
  if (typeof digest === "number" && turn.differsFrom?.(digest) === true)
    turn.refuse([NOT_STARTED, new InvalidArgumentError("id", "(hidden)", "an id of its own", ID_REUSED)]);
  else if (isDropped === true && turn.isSend === true) answerWhenSaved(owner, turn, Value.undefined);
  else if (isDropped === true && bytes.length > 0) turn.fail(...readFailure(bytes));
  else if (isDropped === true) turn.fail(droppedAnswerError(host.cluster.core.limits.answerBytes), true);
  else if (bytes.length === 0) turn.reportUnsaved("unknown", true);
  else answerWhenSaved(owner, turn, Value.fromBytes(bytes));
  return true;
}

/** Runs the effects of `self.after` once all changes so far are saved. */
export function runWhenSaved(
  owner: Owner,
  effects: readonly Effect[],
  snapshot: Snapshot,
  span: Span | undefined,
): void {
  const state = effects.every(ignoresState) ? undefined : snapshot;
  const bytes = WAITING_BYTES.effect * effects.length + (state?.bytes.length ?? 0);
  owner.account.addBacklog(bytes);
  owner.saver.whenSaved(
    () => {
      for (const [index, effect] of effects.entries())
        defer(owner, () => {
          const run = (): unknown => effect(state?.readOnly() as never);
          runCaught(
            () => owner.runUnqueued("after", span === undefined ? run : () => span.enter(run)),
            (error) => owner.warn(EFFECT_FAILED, error, span),
          );
          if (index === effects.length - 1) owner.account.releaseBacklog(bytes);
        });
    },
    () => undefined,
  );
}

function defer(owner: Owner, run: () => void): void {
  owner.deferredEffects += 1;
  owner.runQueue.runTask(() => {
    owner.deferredEffects -= 1;
    run();
  });
}

function ignoresState(effect: Effect): boolean {
  return effect.length === 0 && IGNORES_ARGUMENTS.test(Function.prototype.toString.call(effect));
}
