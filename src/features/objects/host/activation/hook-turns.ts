import { hookTurn, type Turn } from "../../turn.ts";
import type { AnyDefinition } from "../../types.ts";
import type { ObjectAlarm } from "./alarm.ts";

interface HookOwner {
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

export function alarmTurn(owner: HookOwner, onAlarm: Turn["run"]): Turn {
  const run: Turn["run"] = (self) => {
    if (owner.state.validationError !== undefined) throw owner.state.validationError;
    return onAlarm(self);
  };
  // A stopping activation can skip the alarm, because the next activation sets its own timer.
  const isAwaited = (): boolean => !owner.isEnding;
  return owner.alarm.turn(run, isAwaited, (message, error) => owner.warn(message, error));
}
