import type { Pid } from "../../../../kernel/ids.ts";
import type { CallLink } from "../../messages.ts";
import { textOfKey } from "../../shards.ts";
import type { ObjectId } from "../../store.ts";
import type { Caller, Turn } from "../../turn.ts";
import type { ActivationHost } from "./activation-host.ts";
import type { ObjectState } from "./object-state.ts";
import type { Saver } from "./saver.ts";

interface CallingObject {
  readonly id: ObjectId;
  readonly pid: Pid;
  readonly state: ObjectState;
  readonly saver: Saver;
  readonly account: { readonly mayRunOnStopSoon: boolean };
  /** The call or hook that is running. */
  readonly turn: Turn | undefined;
  outgoingCalls: Map<CallLink, readonly [type: string, key: string]> | undefined;
  callsMade: number;
}

/** Creates the hooks for calls from one object to another. @param turn the calling turn, or undefined if it has finished */
export function callerFor(
  object: CallingObject,
  host: Pick<ActivationHost<unknown>, "checkReachable">,
  turn: Turn | undefined,
): Caller {
  const { id, saver, state } = object;
  return {
    // Save before calling out, so that no other object sees state that could be rolled back.
    ready: (onSaveFailed) => {
      if (state.validationError !== undefined) return Promise.reject(state.validationError);
      if (turn !== undefined && state.isInUse) state.ensureSaved();
      return saver.allSaved(onSaveFailed);
    },
    begin: (callee) => {
      // An `onStop` often waits for the work of a timer, which may have begun before the eviction.
      if (turn === undefined || object.turn !== turn)
        return { chain: [], isForOnStop: object.account.mayRunOnStopSoon, end: () => undefined };
      host.checkReachable(id, callee);
      object.callsMade += 1;
      const isStopping = turn.caller === undefined && turn.name === "onStop";
      const link: CallLink = [id.type, textOfKey(id.key), object.pid, object.callsMade, isStopping];
      object.outgoingCalls ??= new Map();
      object.outgoingCalls.set(link, [callee.type, textOfKey(callee.key)]);
      return { chain: [...turn.chain, link], end: () => void object.outgoingCalls?.delete(link) };
    },
  };
}
