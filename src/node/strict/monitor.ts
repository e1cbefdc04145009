import { BusClosedError, NoLeasesError } from "../../kernel/errors/errors.ts";
import type { Pid } from "../../kernel/ids.ts";
import { Deadline } from "../../runtime/scheduling/deadlines.ts";
import type { NodeParts } from "../assemble-node.ts";
import { checkName } from "../messaging/addressing.ts";
import type { Monitor, StrictNameAddress } from "../types.ts";
import { keyOf } from "./key.ts";

const RETRIES_PER_TTL = 3;

/** Monitors the holder of a strict name. A failed lookup says nothing about the holder, so it is repeated. */
export function monitorStrictName(
  { core, deadlines, leases, monitors }: NodeParts,
  target: StrictNameAddress,
): Monitor {
  const { name, scope } = checkName(core.machine, target, "strictName", "target");
  if (leases === undefined) throw new NoLeasesError();
  const { ttlMs } = leases.settings;
  // The result is ignored once the monitor has been cancelled or the node has stopped.
  const find = async (signal: AbortSignal): Promise<Pid | undefined> => {
    while (!signal.aborted) {
      try {
        const holder = await leases.lookup(keyOf(scope, name), {
          operation: "monitor",
          timeoutMs: ttlMs,
          signal,
        });
        return holder?.pid;
      } catch (error) {
        if (signal.aborted || error instanceof BusClosedError) break;
        await new Promise<void>((resolve) => new Deadline(deadlines, resolve).set(ttlMs / RETRIES_PER_TTL));
      }
    }
    return undefined;
  };
  return monitors.monitorAfterLookup(find, { node: core.self, reason: { kind: "noSuchProcess" } });
}
