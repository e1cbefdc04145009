import { Value } from "../../../../kernel/values/value.ts";
import type { Claimed, ObjectRecord } from "../../store.ts";
import { callbackName } from "../../turn.ts";
import type { ActivationHost } from "../activation/activation-host.ts";
import { type LoadedState, loadState, type RunHook } from "../activation/load-state.ts";
import { OBJECT_BYTES } from "../activation/memory-account.ts";
import { answersOf, hasRecentCall, isRemnant } from "../activation/remnant.ts";
import type { AlarmStarts } from "../alarms/alarm-starts.ts";
import { IncomingCall } from "../incoming-call.ts";
import type { HandoverStates } from "../shards/handover-states.ts";
import type { HostMembership } from "../shards/membership.ts";
import type { FailedStarts } from "./failed-starts.ts";
import type { StartContext, StartingObject } from "./starting-object.ts";

export interface StartParts extends StartContext {
  readonly host: Pick<ActivationHost<unknown>, "cluster" | "definition" | "observer"> & {
    readonly membership: HostMembership;
  };
  readonly alarmStarts: AlarmStarts;
  readonly failures: FailedStarts;
  readonly handed: HandoverStates;
}

/** The result of loading or creating a state. A part is undefined if the start was given up before it. */
export interface Attempt {
  /** `remnant` is set if the state was deleted less than a day ago. */
  readonly claimed: (Claimed & { readonly remnant?: ObjectRecord | undefined }) | undefined;
  /** True if the object starts only so that an expired remnant is deleted. None of its code may run. */
  readonly isExpiry?: boolean;
  readonly loaded: LoadedState | undefined;
}

/** Claims the object, and loads or creates its state. Undefined if that must be repeated, because the state has no room yet. */
export async function attemptStart(
  parts: StartParts,
  starting: StartingObject,
  text: string,
  token: bigint | undefined,
): Promise<Attempt | undefined> {
  const { cluster, observer } = parts.host;
  const { id } = starting;
  let claimed: Attempt["claimed"];
  try {
    // Also yields without a store: if a call was waiting for the shard, the handed-over state is delivered right after that call.
    claimed = await claim(parts, starting, text, token);
  } finally {
    parts.alarmStarts.loaded(text);
  }
  if (parts.loader === undefined) claimed = { turn: 0n, record: parts.handed.recordOf(id.shard, text) };
  else if (claimed !== undefined) parts.host.membership.storeProbe?.onLoaded();
  if (claimed === undefined || starting.hasEnded) return { claimed, loaded: undefined };
  const wasDeleted = isRemnant(claimed.record);
  const answers = wasDeleted ? answersOf(claimed.record) : undefined;
  const remnant = hasRecentCall(answers, cluster.core.clock.now().wallMs) ? claimed.record : undefined;
  if (wasDeleted) claimed = { turn: claimed.turn, remnant };
  if (wasDeleted && !starting.turns.find((request) => request instanceof IncomingCall)) {
    const empty = { state: Value.undefined.bytes, answers, isUnsaved: false, schemaError: undefined };
    return { claimed, loaded: { ...empty, definition: parts.host.definition }, isExpiry: true };
  }
  const run: RunHook = (name, hook) => {
    starting.enterHook(name);
    const site = { describe: () => callbackName(id, name) };
    return cluster.core.runQueue.runOrWait(() => {
      const result = cluster.core.callbacks.run(site, observer.inStart(id, hook));
      if (result instanceof Promise) starting.awaitHook();
      return result;
    });
  };
  // Count the record's memory while the hooks run, because `upgrade` may be slow.
  const bytes = claimed.record?.state.length ?? 0;
  if (claimed.record !== undefined && parts.loader !== undefined)
    starting.reserve(Math.max(OBJECT_BYTES, starting.reservedBytes - bytes));
  cluster.memory.add(bytes);
  let loaded: LoadedState;
  try {
    loaded = await loadState(parts.host.definition, id.key, claimed.record, run);
  } finally {
    cluster.memory.add(-bytes);
  }
  if (remnant !== undefined) loaded = { ...loaded, answers };
  return starting.mustRepeat(loaded.state.length, bytes) ? undefined : { claimed, loaded };
}

function claim(parts: StartParts, starting: StartingObject, text: string, token: bigint | undefined) {
  return parts.loader?.load(starting.id, token, {
    span: parts.host.observer.startLoad(starting.id),
    isAwaited: () => starting.isAwaited(),
    start: starting,
    reserve: (bytes) => starting.reserve(bytes),
    onFull: (isFull) => {
      starting.noRoom = isFull ? parts.host.cluster.memory.refusal : undefined;
    },
    onFailed: (error) => {
      starting.failure = error;
      parts.host.membership.storeProbe?.onLoadFailed(error);
      parts.failures.failed(text, error, false);
      // Keys that the store cannot load must not block the alarms of others.
      parts.alarmStarts.loaded(text);
    },
  });
}
