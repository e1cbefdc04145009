import { messageOf } from "../../../kernel/errors/errors.ts";
import { Value } from "../../../kernel/values/value.ts";
import type { ObjectRecord } from "../store.ts";
import { hookTurn, type Turn } from "../turn.ts";
import type { Activation } from "./activation/activation.ts";
import type { ActivationHost } from "./activation/activation-host.ts";
import { checkReturned, loadState } from "./activation/load-state.ts";

const NOT_MERGED = "merge of an object failed. The object keeps its own state, and the other one is dropped.";

/** Queues a call of the type's `merge`, which combines a record with the running object's state. */
export function mergeState(
  host: ActivationHost<Activation>,
  activation: Activation,
  record: ObjectRecord,
): void {
  if (host.definition.merge === undefined) return;
  const { key, type } = activation.id;
  const run: Turn["run"] = async (self) => {
    // The definition may have been replaced while this turn was queued.
    const { definition } = host;
    const { merge } = definition;
    if (merge === undefined) return;
    const theirs = await loadState(definition, key, record, (_name, hook) => hook());
    if (theirs.schemaError !== undefined) throw theirs.schemaError;
    const mine = self.state;
    self.state = checkReturned("merge", await merge(mine, Value.fromBytes(theirs.state).mutableCopy()), mine);
  };
  const fail = (error: unknown): void =>
    host.cluster.log.warn({ object: type, key, error: messageOf(error) }, NOT_MERGED);
  activation.add(hookTurn("merge", { run, fail }));
}
