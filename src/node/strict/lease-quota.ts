import { HashTable } from "../../kernel/collections/hash-table.ts";
import { LimitExceededError } from "../../kernel/errors/errors.ts";
import { type Gauges, sumOf } from "../../kernel/telemetry/gauges.ts";
import { MAX_COMMANDS } from "../../lease/limits.ts";
import type { NodeCore } from "../core.ts";
import { tablesFullError } from "../scopes/table-capacity.ts";
import type { RegisterRequest } from "./commands.ts";

/** The memory of one lease, including its state in the quorum machine and its table entries. */
const LEASE_BYTES = 1_024;

/** This many strict names are allowed even if the tables are full, because objects and singletons need some. */
const RESERVED_LEASES = 2_048;

/** Checks the limits on strict names, and counts those that are requested or held against `limits.tableBytes`. */
export class LeaseQuota {
  readonly #core: NodeCore;
  readonly #heldBytes = new HashTable<string, number>();

  constructor(core: NodeCore) {
    this.#core = core;
  }

  /** @throws LimitExceededError */
  checkCommands(commands: number): void {
    if (commands >= MAX_COMMANDS)
      this.#refuse("pendingRequests", MAX_COMMANDS, "Too many requests are waiting");
  }

  /**
   * @param leases the number of leases that are held or requested
   * @throws LimitExceededError
   */
  checkRegister(request: RegisterRequest, leases: number, waiters: number): void {
    const { limits, machine } = this.#core;
    if (leases >= limits.leases)
      this.#refuse("leases", limits.leases, "This node holds or requests too many strict names");
    if (request.isWaiting && waiters >= limits.leaseWaiters)
      this.#refuse(
        "leaseWaiters",
        limits.leaseWaiters,
        "Too many registrations are waiting for strict names",
      );
    if (leases >= RESERVED_LEASES && !machine.budgets.tables.hasRoom(memoryOf(request)))
      throw tablesFullError(this.#core);
  }

  chargeRequest(request: RegisterRequest): void {
    this.#core.machine.budgets.tables.take(memoryOf(request));
  }

  /** Releases the memory counted for a request, whether or not it was granted. */
  releaseRequest(request: RegisterRequest): void {
    this.#core.machine.budgets.tables.release(memoryOf(request));
  }

  chargeHeld(key: string, request: RegisterRequest): void {
    this.releaseHeld(key);
    const bytes = memoryOf(request);
    this.#heldBytes.set(key, bytes);
    this.#core.machine.budgets.tables.take(bytes);
  }

  releaseHeld(key: string): void {
    this.#core.machine.budgets.tables.release(this.#heldBytes.get(key) ?? 0);
    this.#heldBytes.delete(key);
  }

  readGauges(
    gauges: Gauges,
    requests: Iterable<{ request: RegisterRequest }>,
    held: Iterable<{ key: string }>,
  ): void {
    const requested = sumOf(requests, ({ request }) => memoryOf(request));
    gauges.holds({ tableBytes: requested + sumOf(held, ({ key }) => this.#heldBytes.get(key) ?? 0) });
  }

  #refuse(limit: string, allowed: number, what: string): never {
    throw this.#core.limitErrors.error(limit, () => new LimitExceededError(limit, allowed, what));
  }
}

function memoryOf({ meta, name }: RegisterRequest): number {
  return LEASE_BYTES + 4 * name.length + meta.metaBytes;
}
