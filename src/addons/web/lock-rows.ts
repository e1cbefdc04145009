import type { Selector, StrictHolder, StrictListing, StrictNames, WaitingOptions } from "../../index.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { compareText, type Pid } from "../../kernel/ids.ts";
import { asInternal } from "../../kernel/internal-symbols.ts";
import { lockNameOf, permitOf } from "../../kernel/permit-names.ts";
import type { LockFigures } from "../../kernel/telemetry/lock-figures.ts";

/* The rows that the command line and the live page show for strict names. */

export interface LockListing extends StrictListing {
  readonly figures: LockFigures;
}

/** `strictNames.list`, with the figures that `lockRows` needs. */
export function listLocks(
  strictNames: StrictNames,
  selector: Selector | undefined,
  options: WaitingOptions,
): Promise<LockListing> {
  return strictNames.list(selector, asInternal(options)) as Promise<LockListing>;
}

export interface LockHolder extends StrictHolder {
  /** A writer is listed once, with its first permit. */
  readonly permit: number;
  readonly isWriter: boolean;
  readonly heldMs: number | null;
}

/** A lock or another strict name, as operators see it. A figure that is not known is null. */
export interface LockRow {
  readonly name: string;
  /** The longest holder first. Empty if callers wait for a holder that is not listed, as when its node is down. */
  readonly holders: readonly LockHolder[];
  /** Such as "3 of 5 permits". */
  readonly summary: string;
  /** Null without permits. `reserved` are those that a waiting writer has collected. */
  readonly permits: {
    readonly held: number;
    readonly reserved: number;
    readonly total: number | null;
  } | null;
  /** The time of the longest holder. */
  readonly heldMs: number | null;
  readonly waiting: number | null;
  /** The waiting callers of the nodes that have reported theirs. */
  readonly waitingAtLeast: number;
}

type NamedHolder = readonly [strictName: string, holder: StrictHolder];

/** Groups the permits of each lock into one row. The rows are sorted by name. */
export function lockRows(holders: Iterable<NamedHolder>, figures: LockFigures): LockRow[] {
  const byLock = new Map<string, NamedHolder[]>();
  for (const each of holders) getOrCreate(byLock, lockNameOf(each[0]), () => []).push(each);
  for (const [name, { waiting }] of figures.demand) if (waiting > 0) getOrCreate(byLock, name, () => []);
  const rows = Array.from(byLock, ([name, leases]) => rowOf(name, leases, figures));
  return rows.sort((left, right) => compareText(left.name, right.name));
}

function rowOf(name: string, leases: NamedHolder[], figures: LockFigures): LockRow {
  leases.sort((left, right) => permitOf(left[0]) - permitOf(right[0]));
  const holders: LockHolder[] = [];
  const writers = new Set<Pid>();
  let reserved = 0;
  for (const [strictName, holder] of leases) {
    const { heldMs = null, writer } = figures.leases.get(strictName) ?? {};
    if (writer?.isWaiting === true) reserved += 1;
    else if (writer === undefined || !writers.has(writer.pid))
      holders.push({ ...holder, permit: permitOf(strictName), isWriter: writer !== undefined, heldMs });
    if (writer !== undefined) writers.add(writer.pid);
  }
  holders.sort((left, right) => (right.heldMs ?? -1) - (left.heldMs ?? -1));
  const { permits: asked = 0, waiting = 0 } = figures.demand.get(name) ?? {};
  const highest = permitOf(leases.at(-1)?.[0] ?? name);
  // A permit beyond the reported number belongs to a caller whose `permits` is not known.
  const total = highest < asked ? asked : null;
  const permits = asked > 0 || highest > 0 ? { held: leases.length - reserved, reserved, total } : null;
  return {
    name,
    holders,
    summary: summarize(holders, permits),
    permits,
    heldMs: holders.some(({ heldMs }) => heldMs === null) ? null : (holders[0]?.heldMs ?? null),
    waiting: figures.isComplete ? waiting : null,
    waitingAtLeast: waiting,
  };
}

function summarize(holders: readonly LockHolder[], permits: LockRow["permits"]): string {
  const kept = permits?.reserved ? `, ${permits.reserved} reserved for a writer` : "";
  if (holders.length === 0) return `no known holder${kept}`;
  if (permits === null) return "1 holder";
  const { held, total } = permits;
  const count = `${held}${total === null ? "" : ` of ${total}`} ${(total ?? held) === 1 ? "permit" : "permits"}`;
  return holders.every(({ isWriter }) => isWriter) ? `a writer has ${count}` : count + kept;
}
