import { groupOf, hostMetaOf } from "../../api/inside.ts";
import type { Process } from "../../index.ts";
import { messageOf, TimeoutError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { asInternal, isOffBus, leaseProblemOf, startingServicesOf } from "../../kernel/internal-symbols.ts";
import { monotonicNow, pause, waitAtMost } from "../../kernel/time/clock.ts";
import { MAX_RETRY_MS, retryDelayMs } from "../../kernel/time/retry-delay.ts";
import type { ServiceBase } from "./base.ts";
import { SERVICE_SCOPE } from "./sessions/internals.ts";

/** The result of one readiness check. */
interface Check {
  readonly name: string;
  readonly ok: boolean;
  readonly detail: string;
}

interface Health {
  readonly ready: boolean;
  readonly checks: readonly Check[];
}

/** Which of the optional checks can make a node unready. */
interface Conditions {
  readonly waitForServices: boolean;
  readonly requireLeases: boolean;
  readonly requireBus: boolean;
}

type Base = Pick<ServiceBase, "node" | "clock" | "hasLeaseServers">;

/** How long a readiness result is cached, because the checks are not free. */
const CACHE_MS = 500;
const CHECK_TIMEOUT_MS = 2_000;
/** A check waits this long for a store's first answer, a `ready` check, the leases or the topics, so that a healthy node is ready at once. */
const STARTUP_WAIT = { polls: 25, everyMs: 20 } as const;

/** Checks whether the node is ready to accept work. */
export class Readiness {
  readonly #base: Base;
  readonly #conditions: Conditions;
  readonly #self: Process;
  readonly #name: string;
  #isLeaving = false;
  /** How long the latest flush took. A node without peers has no other measure of the distance to its bus. */
  #busRoundTripMs = 0;
  #cached: { readonly health: Promise<Health>; readonly atMs: number } | undefined;

  private constructor(base: Base, name: string, self: Process, conditions: Conditions) {
    this.#base = base;
    this.#name = `${base.node.name} ${name}`;
    this.#self = self;
    this.#conditions = conditions;
  }

  /**
   * @param name unique to this service instance: a node may run several services, and an earlier node may have had the same name
   * @param self the process that answers the self-check call; it exits when `end` is called
   * @throws any error from registering that process
   */
  static async create(
    base: Base,
    name: string,
    self: Process,
    conditions: Conditions = { waitForServices: false, requireLeases: true, requireBus: true },
  ): Promise<Readiness> {
    try {
      const scope = await base.node.scope(SERVICE_SCOPE);
      const readiness = new Readiness(base, name, self, conditions);
      // Measure the bus ahead of the first check, which reports any failure.
      await Promise.all([scope.names.register(readiness.#name, self), readiness.#flush().catch(() => {})]);
      return readiness;
    } catch (error) {
      self.exit();
      throw error;
    }
  }

  get isLeaving(): boolean {
    return this.#isLeaving;
  }

  /** Reports "not ready" from now on. */
  leave(): void {
    this.#isLeaving = true;
    this.#cached = undefined;
  }

  end(): void {
    this.leave();
    this.#self.exit();
  }

  async status(): Promise<Health> {
    const { monotonicMs } = this.#base.clock.now();
    if (this.#cached === undefined || monotonicMs - this.#cached.atMs > CACHE_MS)
      this.#cached = { health: this.#check(), atMs: monotonicMs };
    return this.#cached.health;
  }

  async #check(): Promise<Health> {
    if (this.#isLeaving)
      return { ready: false, checks: [{ name: "staying", ok: false, detail: "The node is shutting down." }] };
    const checks: Check[] = await Promise.all([
      this.#checkBus(),
      check("self", "The node answers a call to itself.", () =>
        this.#base.node.call(
          { name: this.#name, scope: SERVICE_SCOPE },
          "are you there?",
          asInternal({ timeoutMs: CHECK_TIMEOUT_MS }),
        ),
      ),
      this.#checkTables(),
      this.#checkLeases(),
    ]);
    checks.push(
      ...(await Promise.all([this.#checkStores(), this.#checkTopics(), this.#checkServices()])).flat(),
    );
    return { ready: checks.every(({ ok }) => ok), checks };
  }

  /** A bus that is not required is not waited for either, or its outage could still run into the timeout of a probe. */
  async #checkBus(): Promise<Check> {
    if (this.#conditions.requireBus)
      return check("bus", "The bus accepts messages.", () => this.#awaitFlush());
    const state = isOffBus(this.#base.node) ? "not connected" : "connected";
    return { name: "bus", ok: true, detail: `The bus is ${state}, and not required.` };
  }

  /** Allows more than `CHECK_TIMEOUT_MS` only for a distant bus, so that a probe learns of a stall before its own timeout. */
  async #awaitFlush(): Promise<void> {
    const flushed = this.#flush().then(() => true);
    const limitMs = Math.max(CHECK_TIMEOUT_MS, retryDelayMs(this.#busRoundTripMs, 0));
    await waitAtMost(this.#base.clock, limitMs, flushed);
    if (!(await Promise.race([flushed, false]))) throw new TimeoutError("flushed", Math.round(limitMs));
  }

  /** May outlast its check, so that the next check knows if the path has become longer. */
  async #flush(): Promise<void> {
    const beganAtMs = monotonicNow(this.#base.clock);
    await this.#base.node.flushed(asInternal({ timeoutMs: MAX_RETRY_MS }));
    this.#busRoundTripMs = monotonicNow(this.#base.clock) - beganAtMs;
  }

  /**
   * The tables were in sync when the node started, and stay in sync while it can reach other nodes. If its only peer is silent,
   * that peer may be at fault. If all of several peers are silent, this node is, or the bus.
   */
  #checkTables(): Check {
    const { node } = this.#base;
    const others = node.nodes().filter(({ id }) => id !== node.id);
    const reachable = others.filter(({ state }) => state === "up").length;
    const detail = `${reachable} of ${others.length} other nodes are reachable.`;
    return {
      name: "tables",
      ok: !this.#conditions.requireBus || others.length <= 1 || reachable > 0,
      detail,
    };
  }

  /**
   * Fails until one of Rollcall's own stores has answered, and is known to be the one in use. A later outage hits all nodes, and
   * taking them all out of service would not help.
   */
  #checkStores(): Promise<readonly Check[]> {
    return this.#poll("stores", () => {
      for (const type of Object.keys(this.#base.node.stats().objects.byType)) {
        const [meta] = this.#base.node.groups.localMembers(groupOf(type)).map(hostMetaOf);
        const other = meta?.differsFrom ?? "the other hosts";
        const problem = meta?.hasOtherStore ? `is not that of ${other}` : "has not answered yet";
        if (meta?.isUnready === true) return `The store of type ${quote(type)} ${problem}.`;
      }
      return undefined;
    });
  }

  #checkTopics(): Promise<readonly Check[]> {
    return this.#poll("topics", () =>
      this.#conditions.requireBus ? (this.#base.node.stats().topicProblem ?? undefined) : undefined,
    );
  }

  /** As with stores, a failure after the first success does not count. */
  #checkServices(): Promise<readonly Check[]> {
    return this.#poll("services", () => {
      const [service] = this.#conditions.waitForServices ? startingServicesOf(this.#base.node) : [];
      if (service === undefined) return undefined;
      return `The \`ready\` check of service ${quote(service)} has not succeeded yet.`;
    });
  }

  /** Returns a failed check if the problem outlasts `STARTUP_WAIT`, and otherwise none. */
  async #poll(name: string, findProblem: () => string | undefined): Promise<readonly Check[]> {
    const result = await check(name, "", async () => {
      for (let poll = 0; ; poll += 1) {
        const problem = findProblem();
        if (problem === undefined) return;
        if (poll === STARTUP_WAIT.polls) throw new Error(problem);
        await pause(this.#base.clock, STARTUP_WAIT.everyMs);
      }
    });
    return result.ok ? [] : [result];
  }

  /** As with stores, a failure after the first success does not count. */
  async #checkLeases(): Promise<Check> {
    const { hasLeaseServers, node } = this.#base;
    if (!hasLeaseServers) return { name: "leases", ok: true, detail: "No lease servers are configured." };
    const [failed] = this.#conditions.requireLeases
      ? await this.#poll("leases", () => leaseProblemOf(node))
      : [];
    const { needed, reached, servers } = node.stats().leases;
    if (servers === 0) return { name: "leases", ok: true, detail: "No strict name has been used yet." };
    const detail = `${reached} of ${servers} lease servers are available (${needed} needed).`;
    if (failed === undefined) return { name: "leases", ok: true, detail };
    return { ...failed, detail: `${detail} ${failed.detail}` };
  }
}

async function check(name: string, detail: string, run: () => Promise<unknown>): Promise<Check> {
  try {
    await run();
    return { name, ok: true, detail };
  } catch (error) {
    return { name, ok: false, detail: messageOf(error) };
  }
}
