import { InvalidArgumentError } from "../../../../kernel/errors/errors.ts";
import { WarningFilter } from "../../../../kernel/logging/warning-filter.ts";
import { exponentialBackoff } from "../../../../kernel/random.ts";
import { afterListening } from "../../../../kernel/time/active-time.ts";
import { monotonicNow, pause } from "../../../../kernel/time/clock.ts";
import { deferred } from "../../../../runtime/waiting/waits.ts";
import type { Cluster } from "../../cluster.ts";
import { reasonOf, STORE_CHECK_MS } from "../../host-report.ts";
import { shardOf } from "../../shards.ts";
import type { StoreRequest } from "../../store.ts";
import { STORE_MS, type StoreResult, sendToStore } from "../../stores/client/send-to-store.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import { isDamage } from "../../stores/damage.ts";
import { TAKES_ANY_KEY } from "../../stores/id.ts";

/** The key that a probe claims. It never gets a state, so no listing or export shows it. */
export const PROBE_KEY = "rollcall.store-probe";
/** A store that takes longer than this counts as silent. */
const PATIENCE_MS = 1_000;
const RETRY_MS = { first: 100, last: 2_000 } as const;
/** A working peer may claim the probe's key only when this host appears. It has this many of our attempts to report the result. */
const ATTEMPTS_FOR_PEER = 3;
const WARN_EVERY_MS = 30_000;
/** How long a user's store that has failed a load waits for its next trial. Each trial of a broken store moves shards twice. */
const TRIAL_MS = { first: 10_000, last: 3_600_000 } as const;

const NO_ANSWER =
  "The store of an object type has never answered this node, so it leaves the objects to hosts whose store works. Check the store's address, login and permissions.";

export interface StoreCheckOptions {
  readonly cluster: Cluster;
  readonly type: string;
  readonly client: StoreClient;
  /** Aborts when the host has left. */
  readonly signal: AbortSignal;
  onChanged(): void;
}

interface StoreProbeOptions extends StoreCheckOptions {
  hasPeer(): boolean;
  /** True if another host, whose store has answered, can take the shards. */
  hasWorkingPeer(): boolean;
  /** True if such a host's store has answered a claim of the probe's key. */
  peerTakesKey(): boolean;
}

/**
 * Finds out whether a new host's store works, by asking it until it answers.
 *
 * Only a claim shows that objects can be loaded: a search also succeeds without the right to write, and a user's `due` may be a
 * stub. But a user's store may not expect a foreign key. So a sole host, which takes objects from no other, trusts it after a search.
 * If it refuses the claim or hangs, it may only dislike the key, so it gets a trial: it counts as working until a load fails.
 * There is no trial if the search fails in the same way. If a peer's store takes the key, there is none either if the search fails at
 * all, or if the claim hangs.
 */
export class StoreProbe {
  /** `silent`: the store has failed, or has kept the host waiting. */
  status: "asked" | "silent" | "answered" = "asked";
  /** False for a user's store, which may fail every probe although it works. */
  readonly isConclusive: boolean;
  /** True once the store has answered a claim of the probe's key. Loads of other keys do not show that it would. */
  takesKey = false;
  readonly #options: StoreProbeOptions;
  /** Undefined once the store has answered or refused. */
  #outcome: ReturnType<typeof deferred<void>> | undefined = deferred<void>();
  #needsClaim: boolean;
  #hasClaimed = false;
  #hasSearchedLate = false;
  /** True during a trial that the store got although its claim hung. */
  #isHangExcused = false;
  /** Aborts when the store has answered. Undefined if no probe is running. */
  #running: AbortController | undefined;
  readonly #warnings = new WarningFilter(WARN_EVERY_MS);
  #trialAtMs = Number.NEGATIVE_INFINITY;
  #failedTrials = 0;

  constructor(options: StoreProbeOptions) {
    this.#options = options;
    this.isConclusive = TAKES_ANY_KEY in options.client.store;
    this.#needsClaim = this.isConclusive || options.hasPeer();
  }

  /** Resolves when the store has answered or has refused a claim, but not while all its requests hang. Undefined from then on. */
  get outcome(): Promise<void> | undefined {
    return this.#outcome?.promise;
  }

  start(): void {
    if (this.#running !== undefined) return;
    this.#isHangExcused = false;
    this.#running = new AbortController();
    void this.#run(this.#running.signal);
  }

  /** Ends the trust in a search when another host appears, and in a store that hangs when a peer shows that the key is fine. */
  onHostsChanged(): void {
    const { hasPeer, peerTakesKey } = this.#options;
    if (this.takesKey) return;
    const isInDoubt = this.#needsClaim ? this.#isHangExcused && peerTakesKey() : hasPeer();
    if (!isInDoubt) return;
    this.#needsClaim = true;
    // This store is known to work. The claim tells the peers whether a hang can be blamed on the key.
    if (this.#hasClaimed) void this.#claim(STORE_MS);
    else if (this.status === "answered") {
      this.#outcome = deferred<void>();
      this.start();
      this.#setStatus("asked");
    }
  }

  onLoaded(): void {
    if (this.#hasClaimed) return;
    this.#hasClaimed = true;
    this.#isHangExcused = false;
    this.#onAnswered();
  }

  onLoadFailed(error: unknown): void {
    if (this.#hasClaimed || isDamage(error) || !this.#options.hasWorkingPeer()) return;
    this.#needsClaim = true;
    if (this.#running !== undefined) return;
    this.#trialAtMs = this.#nowMs + exponentialBackoff(TRIAL_MS, this.#failedTrials);
    this.#failedTrials += 1;
    const hangs = this.#isHangExcused;
    this.start();
    // Otherwise the next claim soon shows whether the failure was a passing one.
    if (hangs) this.#setStatus("silent");
  }

  /** Asks a silent store again. Never rejects. @returns why it still does not answer */
  async recheck(): Promise<string | undefined> {
    if (this.status !== "silent") return undefined;
    const result = await this.#claim(STORE_CHECK_MS);
    return this.#hasClaimed || "answer" in result ? undefined : reasonOf(result.failure);
  }

  /** Never rejects. */
  async #run(answered: AbortSignal): Promise<void> {
    const { client, cluster, signal } = this.#options;
    const isOver = (): boolean => answered.aborted || signal.aborted;
    const cancel = afterListening(client.clock, PATIENCE_MS, () => this.#setStatus("silent"));
    answered.addEventListener("abort", cancel);
    for (let failures = 0; !isOver(); failures += 1) {
      const search = this.isConclusive ? undefined : await this.#search();
      if (isOver()) break;
      let hangs = false;
      const cancelHang = afterListening(client.clock, PATIENCE_MS, () => {
        hangs = true;
        if (!isOver()) this.#onHang(search);
      });
      const result = await this.#claim(STORE_MS);
      cancelHang();
      if (isOver()) break;
      if ("failure" in result) {
        // A late refusal is likely a driver's timeout, and has been judged as a hang.
        if (!hangs && this.#mayTry && this.#mayDislikeKey(search, result.failure, failures))
          return this.#onAnswered();
        if (result.late === undefined) this.#endWait();
        this.#onFailed(result.failure);
      }
      await pause(cluster.core.clock, client.backoffMs(RETRY_MS, failures), signal);
    }
    cancel();
  }

  async #search(): Promise<StoreResult<unknown>> {
    const { client, hasWorkingPeer, type } = this.#options;
    const search = async (request: StoreRequest): Promise<void> => {
      await client.store.due(type, 0, 0, 1, request);
      // In case `due` is a stub.
      if (hasWorkingPeer()) await client.store.list?.(type, { prefix: "", limit: 1 }, request);
    };
    const result = await this.#ask(PATIENCE_MS, search, () => this.#needsClaim || this.#onAnswered());
    if ("failure" in result) void result.late?.then(() => (this.#hasSearchedLate = true));
    return result;
  }

  #onHang(search: StoreResult<unknown> | undefined): void {
    if (search === undefined) return;
    if ("failure" in search && search.late !== undefined && !this.#hasSearchedLate) return;
    // The store may hang only for the probe's key, so it must be able to serve if no other host does.
    this.#endWait();
    this.#isHangExcused = this.#mayTry && !this.#options.peerTakesKey();
    if (this.#isHangExcused) this.#onAnswered();
  }

  /** True if the probe's key may be the only reason why the store has refused its claim. */
  #mayDislikeKey(search: StoreResult<unknown> | undefined, refusal: unknown, failures: number): boolean {
    if (search === undefined || "answer" in search) return true;
    // A search names no key, so an error that it shares with the claim is not about the key.
    if (reasonOf(search.failure) === reasonOf(refusal)) return false;
    const { hasWorkingPeer, peerTakesKey } = this.#options;
    return !peerTakesKey() && (failures >= ATTEMPTS_FOR_PEER || !hasWorkingPeer());
  }

  get #mayTry(): boolean {
    return !this.isConclusive && this.#nowMs >= this.#trialAtMs;
  }

  #claim(timeoutMs: number): Promise<StoreResult<unknown>> {
    const { client, type } = this.#options;
    const id = { type, key: PROBE_KEY, shard: shardOf(type, PROBE_KEY) };
    const claim = (request: StoreRequest): unknown =>
      client.ifOwned(request, () => client.store.claim(id, undefined, request));
    return this.#ask(timeoutMs, claim, () => this.#onKeyTaken());
  }

  #onKeyTaken(): void {
    if (this.takesKey) return;
    this.takesKey = true;
    const keepsStatus = this.status === "answered";
    this.onLoaded();
    if (keepsStatus) this.#options.onChanged();
  }

  /** Sends a request past the queues. Any reply counts, also a late one, and so does a complaint about the key alone. */
  async #ask(
    timeoutMs: number,
    send: (request: StoreRequest) => unknown,
    onAnswer: () => unknown,
  ): Promise<StoreResult<unknown>> {
    const { clock } = this.#options.client;
    const result = await sendToStore(clock, timeoutMs, send, onAnswer);
    if ("failure" in result && (isDamage(result.failure) || result.failure instanceof InvalidArgumentError))
      onAnswer();
    return result;
  }

  #onAnswered(): void {
    this.#running?.abort();
    this.#running = undefined;
    this.#endWait();
    this.#setStatus("answered");
  }

  #onFailed(error: unknown): void {
    const { cluster, type } = this.#options;
    this.#setStatus("silent");
    if (!this.#warnings.allows(NO_ANSWER, this.#nowMs)) return;
    cluster.log.warn({ object: type, error: reasonOf(error) }, NO_ANSWER);
  }

  get #nowMs(): number {
    return monotonicNow(this.#options.cluster.core.clock);
  }

  #endWait(): void {
    this.#outcome?.resolve();
    this.#outcome = undefined;
  }

  #setStatus(status: StoreProbe["status"]): void {
    if (status === this.status) return;
    this.status = status;
    this.#options.onChanged();
  }
}
