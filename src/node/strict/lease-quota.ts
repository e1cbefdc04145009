import { LimitExceededError } from "../../kernel/errors/errors.ts";
import { MAX_COMMANDS } from "../../lease/limits.ts";
import type { NodeCore } from "../core.ts";
import { tablesFullError } from "../scopes/table-capacity.ts";
import type { RegisterRequest } from "./commands.ts";

/** The memory of one lease, including its state in the quorum machine and its table entries. */
const LEASE_BYTES = 1_024;

/** This many strict names are allowed even if the tables are full, because objects and singletons need some. */
const RESERVED_LEASES = 2_048;

/** What a strict name that is requested or held counts against `limits.tableBytes`. */
export function leaseBytes({ meta, name }: RegisterRequest): number {
  return LEASE_BYTES + 4 * name.length + meta.metaBytes;
}

/** @throws LimitExceededError */
export function checkCommandQuota(core: NodeCore, commands: number): void {
  if (commands >= MAX_COMMANDS)
    refuse(core, "pendingRequests", MAX_COMMANDS, "Too many requests are waiting");
}

/**
 * @param leases the number of leases that are held or requested
 * @throws LimitExceededError
 */
export function checkLeaseQuota(
  core: NodeCore,
  request: RegisterRequest,
  leases: number,
  waiters: number,
): void {
  const { limits, machine } = core;
  if (leases >= limits.leases)
    refuse(core, "leases", limits.leases, "This node holds or requests too many strict names");
  if (request.isWaiting && waiters >= limits.leaseWaiters)
    refuse(core, "leaseWaiters", limits.leaseWaiters, "Too many registrations are waiting for strict names");
  if (leases >= RESERVED_LEASES && !machine.budgets.tables.hasRoom(leaseBytes(request)))
    throw tablesFullError(core);
}

function refuse(core: NodeCore, limit: string, allowed: number, what: string): never {
  throw core.limitErrors.error(limit, () => new LimitExceededError(limit, allowed, what));
}
