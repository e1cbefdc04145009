import { hookTurn, type Turn } from "../../turn.ts";
import type { AnyDefinition } from "../../types.ts";
import type { ActivationHost } from "./activation-host.ts";
import type { ObjectAlarm } from "./alarm.ts";

interface HookOwner {
  readonly id: { readonly shard: number };
  readonly alarm: ObjectAlarm;
  readonly state: { readonly validationError: unknown };
  readonly turn: Turn | undefined;
  readonly isEnding: boolean;
  end(forget: boolean): void;
  warn(message: string, error: unknown, span?: Turn["span"]): void;
}

/** Creates the queue entry that runs a postponed `onStart`, after a call has repaired an invalid stored state. */
export function deferredStartTurn(owner: HookOwner, { onStart }: AnyDefinition): Turn {
  const fail = (error: unknown): void => {
    owner.warn("onStart of an object threw an error.", error, owner.turn?.span);
    owner.end(false);
  };
  return hookTurn("onStart", { run: (self) => onStart?.(self), fail });
}

export function alarmTurn(owner: HookOwner, onAlarm: Turn["run"], host: ActivationHost<never>): Turn {
  const run: Turn["run"] = (self) => {
    if (owner.state.validationError !== undefined) throw owner.state.validationError;
    return onAlarm(self);
  };
  const isAwaited = (): boolean => {
    // A stopping activation can skip the alarm, because the next activation sets its own timer.
    if (owner.isEnding) return false;
    // A closing shard waits for a quiet moment. Keep a timer, because a last host may serve again.
    const isClosing = host.isClosing(owner.id.shard);
    if (isClosing) owner.alarm.postpone();
    return !isClosing;
  };
  return owner.alarm.turn(run, isAwaited, (message, error) => owner.warn(message, error));
}
