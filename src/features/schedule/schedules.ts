import type { ClusterNode } from "../../api/cluster-node.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { InvalidArgumentError, invariant } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { LogLimiter } from "../../kernel/logging/log-limiter.ts";
import { withStalls } from "../../kernel/time/clock.ts";
import { checkBoolean } from "../../kernel/validation/options.ts";
import { checkText } from "../../kernel/validation/text.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import { DEFAULT_SCOPE } from "../../machine/scope-set.ts";
import type { NodeParts } from "../../node/assemble-node.ts";
import { checkFunction, checkMethodOptions, keysOf } from "../../runtime/waiting/wait-options.ts";
import type { ObjectStore } from "../objects/store.ts";
import { StoreClient } from "../objects/stores/client/store-client.ts";
import { type Job, wallNow } from "./holder.ts";
import { RecordStore } from "./record-store.ts";
import { NodeSchedule, type ScheduleContext } from "./schedule.ts";
import { ticksOf } from "./ticks.ts";
import type { Schedule, ScheduleOptions, ScheduleTimes } from "./types.ts";

const OPTION_KEYS = keysOf<ScheduleOptions>({ store: true, replace: true });
/** The name must fit into a strict name and a group name, behind their prefix. */
const MAX_NAME_BYTES = 480;
/** An outage fails all schedules at once. Each kind of warning is logged this many times a minute. */
const LINES_PER_MINUTE = 5;
const EXPECTED_STORE =
  'a store that all nodes share, in which the schedule records its last run. Pass { store: postgresObjects(...) }, redisObjects(...) or s3Objects(...), or on one machine { store: fileObjects("./states") }';

/** The entry point for schedules on one node. */
export class Schedules {
  readonly #parts: NodeParts;
  readonly #context: ScheduleContext;
  /** The latest schedule of each name, until it has closed. */
  readonly #schedules = new Map<string, NodeSchedule>();
  /** Objects have clients of their own, so that a burst of ticks does not make their hosts refuse calls. */
  readonly #clients = new WeakMap<ObjectStore, StoreClient>();

  constructor(node: ClusterNode, parts: NodeParts) {
    const { core, scopes } = parts;
    const scope = scopes.get(DEFAULT_SCOPE);
    invariant(scope !== undefined, "a running node has opened the default scope");
    const log = new LogLimiter(core.logger, core.clock, LINES_PER_MINUTE);
    this.#parts = parts;
    this.#context = { node, core, log, groupEvents: scope.groups.streams };
  }

  /** This node's schedules, by name. */
  get all(): ReadonlyMap<string, Schedule> {
    return this.#schedules;
  }

  /** @throws InvalidArgumentError, NoLeasesError, LimitExceededError, BusClosedError */
  open(name: string, when: ScheduleTimes, run: Job["run"], options: ScheduleOptions): Schedule {
    const { core, messaging } = this.#parts;
    core.checkAcceptsWork();
    if (Buffer.byteLength(checkText(name, "name")) > MAX_NAME_BYTES)
      throw new InvalidArgumentError("name", name, `at most ${MAX_NAME_BYTES} bytes long`);
    const ticks = ticksOf(when, wallNow(core));
    checkFunction(run, "run", "a function: ({ dueAt, signal, token }) => {}");
    const { replace = false, store } = checkMethodOptions(options, "schedule", OPTION_KEYS) ?? {};
    checkBoolean("replace", replace);
    const client = this.#clientOf(store);
    messaging.senders.requireLeases();
    const old = this.#schedules.get(name);
    if (old?.isLeaving === false && !replace)
      throw new InvalidArgumentError(
        "name",
        name,
        "a name that no other schedule of this node has",
        `This node already has a schedule named ${quote(name)}. Use another name, close the first one, or pass replace: true.`,
      );
    const backoffMs = client.backoffMs.bind(client);
    const job = { name, ticks, run, backoffMs, store: new RecordStore(client, name) };
    const schedule = new NodeSchedule(this.#context, job, old);
    void old?.close();
    this.#schedules.set(name, schedule);
    void schedule.closed.then(() => this.#schedules.get(name) === schedule && this.#schedules.delete(name));
    return schedule;
  }

  #clientOf(store: ObjectStore | undefined): StoreClient {
    const { claim, save } = looseFields<"claim" | "save">(store);
    if (store === undefined || typeof claim !== "function" || typeof save !== "function")
      throw new InvalidArgumentError("store", store, EXPECTED_STORE);
    const { clock, cluster, limits, random, stalledMs } = this.#parts.core;
    return getOrCreate(this.#clients, store, () => {
      const jitter = random.fork("schedules");
      return new StoreClient(store, withStalls(clock, stalledMs), jitter, limits, limits.storeBytes, cluster);
    });
  }
}
