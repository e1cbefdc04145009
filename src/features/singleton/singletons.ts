import type { ClusterNode } from "../../api/cluster-node.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { TimeoutError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { LogLimiter } from "../../kernel/logging/log-limiter.ts";
import type { JobState, JobStats } from "../../kernel/telemetry/job-stats.ts";
import { monotonicNow } from "../../kernel/time/clock.ts";
import { checkText } from "../../kernel/validation/text.ts";
import type { NodeParts } from "../../node/assemble-node.ts";
import { MIN_TIMEOUT_TTLS } from "../../node/strict/scope-strict-names.ts";
import type { WaitingOptions } from "../../runtime/types.ts";
import {
  checkFunction,
  checkMethodOptions,
  keysOf,
  toWaitOptions,
} from "../../runtime/waiting/wait-options.ts";
import { FamilyHost } from "./family/family-host.ts";
import { JobSlots } from "./family/job-slots.ts";
import { familySettingsOf } from "./family/options.ts";
import type { KeyedRole, SingletonFamily, SingletonsOptions } from "./family/types.ts";
import { SingletonDirectory } from "./job-directory.ts";
import { jobSettingsOf } from "./job-settings.ts";
import { Candidate, type CandidateContext } from "./singleton.ts";
import { checkSameStrictness } from "./singleton-group.ts";
import type { Singleton, SingletonOptions, SingletonRole, Started } from "./types.ts";

const READY_KEYS = keysOf<WaitingOptions>({ timeoutMs: true, signal: true });
/** No event says that the holder's node is no longer suspect. */
const RECHECK_MS = 1_000;

const OPTION_KEYS = keysOf<SingletonOptions>({ strict: true, replace: true, abandonStartMs: true });
/** A deploy may move thousands of jobs. Each kind of change is logged this many times a minute. */
const LINES_PER_MINUTE = 20;
/** This many jobs begin to leave together. One by one, a busy node would need a turn of the event loop and a frame for each. */
const JOBS_PER_TURN = 8;

type AnyCandidate = Pick<Candidate<unknown>, "leave" | "state" | "takesCalls">;
type AnyFamily = SingletonFamily & Pick<FamilyHost<unknown>, "addCounts">;

/** The entry point for singletons on one node. */
export class Singletons {
  readonly #context: CandidateContext;
  /** The candidates that have not begun to leave, by name, each with its `start`. */
  readonly #candidates = new Map<string, Map<AnyCandidate, object>>();
  readonly #families = new Map<AnyFamily, { readonly family: string; readonly start: object }>();
  readonly #jobSlots = new JobSlots();
  readonly #parts: NodeParts;
  #hasStoppedLastJob = false;
  #turns = 0;
  #lastTurn = Promise.resolve();

  constructor(node: ClusterNode, parts: NodeParts, isNeededInDrain: () => boolean) {
    const { core, deadlines, messaging } = parts;
    this.#parts = parts;
    const { counts, work } = core;
    work.add({ name: "singletons", notFor: ["singletons"], isRunning: () => counts.singletons > 0 });
    const directory = new SingletonDirectory(parts);
    messaging.senders.useJobs(directory);
    this.#context = {
      ...{ node, core, deadlines, directory, isNeededInDrain },
      random: core.random.fork("singletons"),
      receiver: messaging.receiver,
      onLastStop: () => this.#logUnfinishedWork(),
      restarts: new Map(),
      runs: new Map(),
      log: new LogLimiter(core.logger, core.clock, LINES_PER_MINUTE),
      nextTurn: () => {
        if (this.#turns++ % JOBS_PER_TURN === 0)
          this.#lastTurn = this.#lastTurn.then(() => core.runQueue.runOrWait(() => {}));
        return this.#lastTurn;
      },
      untilRunning: (name, strict, options) => this.#untilRunning(name, strict, options),
    };
  }

  /** This is no warning, because most work never needs a singleton. A send that finds none has its own. */
  #logUnfinishedWork(): void {
    if (this.#hasStoppedLastJob) return;
    this.#hasStoppedLastJob = true;
    const { drainDeadline, logger, work } = this.#parts.core;
    if (!work.isRunning("singletons")) return;
    logger.info(
      { phase: "singletons", deadlineMs: drainDeadline.lengthMs, busy: work.describe([], "singletons") },
      "The drain stops this node's singletons, although other work is unfinished.",
    );
  }

  /** @throws InvalidArgumentError, also if another node uses a different `strict` option; BusClosedError */
  open<T>(
    name: string,
    start: (role: SingletonRole<T>) => Started<T>,
    options?: SingletonOptions,
  ): Singleton {
    const { core, node } = this.#context;
    core.checkAcceptsWork();
    checkText(name, "name");
    checkFunction(start, "start", "a function that starts it");
    const settings = jobSettingsOf(checkMethodOptions(options, "singleton", OPTION_KEYS) ?? {});
    const { replace, strict } = settings;
    // This throws if no lease servers are configured. The candidate would otherwise wait forever.
    if (strict) node.strictNames.whereis(name);
    checkSameStrictness(node, name, strict);
    const candidate = new Candidate(this.#context, name, start, settings);
    if (replace) for (const old of this.#candidatesOf(name)) void old.leave();
    const candidates = getOrCreate(this.#candidates, name, () => new Map()).set(candidate, start);
    candidate.leaving.addEventListener("abort", () => {
      candidates.delete(candidate);
      if (candidates.size === 0) this.#candidates.delete(name);
    });
    return candidate;
  }

  /** @throws InvalidArgumentError, LimitExceededError, NoLeasesError, BusClosedError */
  openFamily<T>(
    name: unknown,
    start: (role: KeyedRole<T>) => Started<T>,
    options: SingletonsOptions,
  ): SingletonFamily {
    this.#context.core.checkAcceptsWork();
    const settings = familySettingsOf(name, options);
    const { family, replace, strict } = settings;
    checkFunction(start, "start", "a function that starts the job of one key");
    if (strict) this.#parts.messaging.senders.requireLeases();
    const host: AnyFamily = new FamilyHost(this.#context, this.#parts, settings, start, this.#jobSlots, () =>
      this.#forget(host, family),
    );
    for (const [old, each] of this.#families)
      if (replace && each.family === family && this.#families.delete(old)) void old.leave();
    this.#families.set(host, { family, start });
    return host;
  }

  /** @param name a singleton's name, or `<family>:*` */
  definitionsOf(name: string): readonly object[] {
    const ofFamilies = [...this.#families.values()].flatMap(({ family, start }) =>
      `${family}:*` === name ? start : [],
    );
    return [...(this.#candidates.get(name)?.values() ?? []), ...ofFamilies];
  }

  stats(): ReadonlyMap<string, JobStats> {
    const stats = new Map<string, Record<JobState | "restarts", number>>();
    const statsOf = (family: string) =>
      getOrCreate(stats, family, () => ({
        running: 0,
        failing: 0,
        waiting: 0,
        restarts: this.#context.restarts.get(family) ?? 0,
      }));
    for (const [host, { family }] of this.#families) host.addCounts(statsOf(family));
    for (const candidates of this.#candidates.values()) {
      const counts = statsOf("");
      for (const { state } of candidates.keys()) if (state !== undefined) counts[state] += 1;
    }
    return stats;
  }

  /** Implements `Singleton.ready`. */
  async #untilRunning(name: string, strict: boolean, options: WaitingOptions | undefined): Promise<void> {
    const { core, leases } = this.#parts;
    const { directory } = this.#context;
    checkMethodOptions(options, "ready", READY_KEYS);
    const leaseMs = strict ? MIN_TIMEOUT_TTLS.withWait * (leases?.settings.ttlMs ?? 0) : 0;
    const { signal, timeoutMs } = toWaitOptions("ready", options, Math.max(core.limits.registerMs, leaseMs));
    const endsAtMs = monotonicNow(core.clock) + timeoutMs;
    for (;;) {
      signal?.throwIfAborted();
      core.checkOpen();
      // The group lists an instance that has been replaced as running, while it finishes its messages.
      if (this.#candidatesOf(name).some(({ takesCalls }) => takesCalls)) return;
      let hint = "";
      for (const { meta, node: id } of directory.candidatesOf(name)) {
        if (meta.runs && meta.available !== false && id !== core.self && !core.machine.isSuspect(id)) return;
        if (typeof meta.failed === "string") hint = ` It failed on ${id}: ${meta.failed}`;
      }
      const leftMs = endsAtMs - monotonicNow(core.clock);
      if (leftMs <= 0)
        throw new TimeoutError(`Waiting for the singleton ${quote(name)}`, timeoutMs, [], hint);
      await directory.untilChange(name, Math.min(RECHECK_MS, Math.ceil(leftMs)), signal, () => endsAtMs);
    }
  }

  #forget(host: AnyFamily, family: string): void {
    this.#families.delete(host);
    if (![...this.#families.values()].some((each) => each.family === family))
      this.#context.restarts.delete(family);
  }

  #candidatesOf(name: string): readonly AnyCandidate[] {
    return [...(this.#candidates.get(name)?.keys() ?? [])];
  }
}
