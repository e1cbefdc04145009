import {
  INVARIANT_ACKNOWLEDGED_WRITES_PERSIST,
  INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
  INVARIANT_EVERY_OBJECT_IS_REACHABLE,
  INVARIANT_EXACTLY_ONE_SINGLETON,
  INVARIANT_FENCING_TOKENS_INCREASE,
  INVARIANT_HANGING_CALLBACK_IS_LOGGED,
  INVARIANT_HANGING_SINGLETON_FAILS_OVER,
  INVARIANT_LEASES_CAN_BE_ACQUIRED,
  INVARIANT_NO_HEAD_OF_LINE_BLOCKING,
  INVARIANT_NO_STALE_READS,
  INVARIANT_NODE_DRAIN_MEETS_DEADLINE,
  INVARIANT_READS_RETURN_SAVED_STATE,
  INVARIANT_SAVED_ALARMS_FIRE,
  INVARIANT_SINGLETON_HANDS_OVER_STATE,
  INVARIANT_STOP_HOOK_CALLS_SUCCEED,
  INVARIANT_ZERO_DOWNTIME_RESTART,
} from "../../../tools/sim/durable-objects/invariants.ts";
import type { Mutant } from "./mutant.ts";

const SINGLETON = "src/features/singleton/singleton.ts";
const CALLBACK_WAITS = "src/features/singleton/callback-waits.ts";
const FAILOVER_CONDITION = "lease?.isHeld() !== true && mayGiveUp()";

function defineMutant(
  name: string,
  detectedBy: readonly string[],
  seeds: number,
  file: string,
  find: string,
  replace: string,
): Mutant {
  return { name, tier: "objects", edits: [{ file, find, replace }], detectedBy, seeds };
}

/** Bugs in singletons and strict names, and in how nodes handle callbacks and stores that fail, are slow or hang. */
export const CALLBACKS: readonly Mutant[] = [
  defineMutant(
    "callbacks: a call that throws after end({ forget }) deletes the state",
    [INVARIANT_ACKNOWLEDGED_WRITES_PERSIST, INVARIANT_READS_RETURN_SAVED_STATE, INVARIANT_NO_STALE_READS],
    80,
    "src/features/objects/host/activation/activation.ts",
    "    this.#ending = undefined;\n",
    "",
  ),
  defineMutant(
    "callbacks: save() in onAlarm clears the alarm",
    [INVARIANT_SAVED_ALARMS_FIRE],
    90,
    "src/features/objects/host/activation/alarm.ts",
    "return this.atMs ?? this.#firingMs;",
    "return this.atMs;",
  ),
  defineMutant(
    "callbacks: a hanging callback is not reported",
    [INVARIANT_HANGING_CALLBACK_IS_LOGGED],
    130,
    "src/runtime/callbacks/callbacks.ts",
    "      if (!isReported) this.#warn(pending, nowMs);\n",
    "",
  ),
  defineMutant(
    "callbacks: a long call blocks its whole shard during a drain",
    [INVARIANT_NO_HEAD_OF_LINE_BLOCKING],
    1_150,
    "src/features/objects/host/shards/shard-closer.ts",
    'if (serves) setGate("open");',
    "",
  ),
  defineMutant(
    "callbacks: inner waits ignore the deadline of a drain",
    [
      INVARIANT_ACKNOWLEDGED_WRITES_PERSIST,
      INVARIANT_READS_RETURN_SAVED_STATE,
      INVARIANT_ZERO_DOWNTIME_RESTART,
    ],
    2_500,
    "src/node/drain.ts",
    "core.drainDeadline.set(deadlineMs, core.roundTrips);",
    "",
  ),
  defineMutant(
    "callbacks: a drain ignores its deadlineMs option",
    [INVARIANT_NODE_DRAIN_MEETS_DEADLINE],
    650,
    "src/api/running-node.ts",
    'checkOptions(options, "drain")?.deadlineMs ?? ',
    "",
  ),
  defineMutant(
    "callbacks: the last host refuses calls from onStop",
    [INVARIANT_STOP_HOOK_CALLS_SUCCEED, INVARIANT_ZERO_DOWNTIME_RESTART],
    530,
    "src/features/objects/host/shards/shard-closer.ts",
    "return chain.length > 0;",
    "return false;",
  ),
  defineMutant(
    "callbacks: a store request has no deadline",
    [INVARIANT_EVERY_OBJECT_IS_REACHABLE, INVARIANT_SAVED_ALARMS_FIRE],
    510,
    "src/features/objects/stores/client/send-to-store.ts",
    "void Promise.resolve({ failure, late: late.promise }).then(onResult);",
    "void failure;",
  ),
  defineMutant(
    "singletons: isHeld does not check the lease",
    [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    3_500,
    SINGLETON,
    "lease?.isHeld() !== false && !signal.aborted",
    "!signal.aborted",
  ),
  defineMutant(
    "singletons: a strict singleton fails over while its callback hangs",
    [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    650,
    CALLBACK_WAITS,
    FAILOVER_CONDITION,
    "mayGiveUp()",
  ),
  defineMutant(
    "singletons: an available singleton waits forever for a hanging callback",
    [INVARIANT_HANGING_SINGLETON_FAILS_OVER],
    680,
    CALLBACK_WAITS,
    FAILOVER_CONDITION,
    "false",
  ),
  defineMutant(
    "singletons: the state is not handed over to the next instance",
    [INVARIANT_SINGLETON_HANDS_OVER_STATE],
    140,
    "src/features/singleton/handover.ts",
    "this.#group.updateStatus({ hands: true, stateBytes: state.bytes.length });",
    "",
  ),
  defineMutant(
    "singletons: stop does not wait for the handler",
    [INVARIANT_SINGLETON_HANDS_OVER_STATE],
    480,
    SINGLETON,
    "HANDLER_GRACE_MS, idle)",
    "0, idle)",
  ),
  defineMutant(
    "singletons: the handed-over state is frozen",
    [INVARIANT_EXACTLY_ONE_SINGLETON, INVARIANT_SINGLETON_HANDS_OVER_STATE],
    60,
    SINGLETON,
    "state?.mutableCopy()",
    "state?.get()",
  ),
  {
    name: "singletons: the loser of a name clash keeps running",
    tier: "objects",
    edits: [
      {
        file: SINGLETON,
        find: "process.onEnd((discardReason) => role.processEnded(discardReason));",
        replace: "",
      },
      { file: SINGLETON, find: 'hold.lost.addEventListener("abort", end, { once: true });', replace: "" },
    ],
    detectedBy: [INVARIANT_EXACTLY_ONE_SINGLETON],
    seeds: 570,
  },
  defineMutant(
    "strict names: a process keeps its name after it exits",
    [INVARIANT_LEASES_CAN_BE_ACQUIRED],
    60,
    "src/node/strict/leases.ts",
    "if (leases.size > 0) void this.#release(",
    "if (leases.size < 0) void this.#release(",
  ),
  defineMutant(
    "strict names: a lease uses the node's local counter as its fencing token",
    [INVARIANT_FENCING_TOKENS_INCREASE],
    880,
    "src/node/strict/lease.ts",
    "BigInt(grant.token)",
    "BigInt(grant.claim)",
  ),
];
