import type { z } from "@hono/zod-openapi";
import {
  keyOf,
  nameOfKey,
  type ObjectTypeView,
  objectTypesOf,
  type SingletonView,
  singletonsOf,
} from "../../../api/inside.ts";
import type { Address, ClusterNode, MonitorTarget, ObjectAddress, Scope } from "../../../index.ts";
import type { Clock } from "../../../kernel/clock.ts";
import { LimitExceededError, NoSuchNameError } from "../../../kernel/errors.ts";
import type { Gauges } from "../../../kernel/gauges.ts";
import type { NodeId, Pid } from "../../../kernel/ids.ts";
import { holderJson, registrationJson } from "../feeds/tables.ts";
import { toJson } from "../json.ts";
import type { ServiceLimits } from "../limits.ts";
import { ServiceError } from "../problem.ts";
import { callsOfType, loadOfNode } from "../reports.ts";
import type * as schemas from "../schemas.ts";
import type { Internals } from "./internals.ts";
import type { HttpSession } from "./session.ts";
import type { Sessions } from "./sessions.ts";

/** How long the list of object types is cached. */
const CACHE_MS = 1_000;

interface OperationsOptions {
  readonly node: ClusterNode;
  readonly clock: Clock;
  /** The scopes that clients may use. */
  readonly scopes: ReadonlyMap<string, Scope>;
  readonly sessions: Sessions;
  readonly limits: ServiceLimits;
  readonly internals: Internals;
}

type Send = z.output<typeof schemas.send>;
type Call = z.output<typeof schemas.call>;
type Publish = z.output<typeof schemas.publish>;
type Register = z.output<typeof schemas.register>;
type RegisterStrict = z.output<typeof schemas.registerStrict>;
type Reply = z.output<typeof schemas.reply>;
type Target = z.output<typeof schemas.monitorTarget>;

/** The operations that clients can perform over both HTTP and WebSockets. Throws the library's errors and `ServiceError`. */
export class Operations {
  readonly #options: OperationsOptions;
  #waits = 0;
  #cachedTypes: { readonly seen: Promise<readonly ObjectTypeView[]>; readonly atMs: number } | undefined;

  constructor(options: OperationsOptions) {
    this.#options = options;
  }

  /** Number of requests that are waiting for the cluster. */
  get waits(): number {
    return this.#waits;
  }

  scope(scope = "default"): Scope {
    const known = this.#options.scopes.get(scope);
    if (known === undefined)
      throw new ServiceError(
        "NO_SUCH_SCOPE",
        `The scope ${JSON.stringify(scope)} is not available here. Start the server with --scopes to add it.`,
      );
    return known;
  }

  async register(session: HttpSession, scope: string, name: string, options: Register, signal?: AbortSignal) {
    const { names } = this.#usableScope(scope);
    const { meta, takeOver, timeoutMs } = options;
    const register = takeOver === true ? names.reregister.bind(names) : names.register.bind(names);
    const registration = await this.#withWaitLimit(() =>
      session.withSlot(() => register(name, session.process, { meta, timeoutMs, signal })),
    );
    return registrationJson(registration);
  }

  async unregister(session: HttpSession, scope: string, name: string): Promise<void> {
    const { names } = this.scope(scope);
    const undo = session.expectRelease(scope, name);
    let isFreed = false;
    try {
      isFreed = await this.#withWaitLimit(() => names.unregister(name, { pid: session.pid }));
    } finally {
      if (!isFreed) undo();
    }
    if (!isFreed) throw notHeld("name", name);
  }

  /** Unregisters a name, regardless of which process holds it. */
  async evict(scope: string, name: string): Promise<void> {
    const { names } = this.#usableScope(scope);
    if (!(await this.#withWaitLimit(() => names.unregister(name)))) throw new NoSuchNameError(name);
  }

  async registerStrict(
    session: HttpSession,
    scope: string,
    name: string,
    options: RegisterStrict,
    signal?: AbortSignal,
  ) {
    const { strictNames } = this.#usableScope(scope);
    const { meta, timeoutMs, wait } = options;
    const lease = await this.#withWaitLimit(() =>
      session.withSlot(() =>
        strictNames.register(name, session.process, { meta, timeoutMs, wait, signal, onLost: "notify" }),
      ),
    );
    session.hold(scope, lease);
    const { pid, token } = lease;
    return { name, pid, token: token.toString(), remainingMs: Math.floor(lease.remainingMs()) };
  }

  async releaseStrict(session: HttpSession, scope: string, name: string): Promise<void> {
    this.scope(scope);
    const key = keyOf(scope, name);
    const lease = session.leases.get(key);
    if (lease === undefined) throw notHeld("strict name", name);
    session.leases.delete(key);
    await lease.release();
  }

  whereis(scope: string, name: string) {
    const registration = this.scope(scope).names.whereis(name);
    if (registration === undefined) throw new NoSuchNameError(name);
    return registrationJson(registration);
  }

  async lookupStrict(scope: string, name: string, timeoutMs?: number) {
    const { strictNames } = this.scope(scope);
    const holder = await this.#withWaitLimit(() => strictNames.lookup(name, { timeoutMs }));
    if (holder === undefined) throw new NoSuchNameError(name);
    return holderJson(name, holder);
  }

  join(session: HttpSession, scope: string, group: string, meta: unknown): void {
    const groups = this.#groupsFor(scope, group);
    this.#options.internals.checkMeta(scope, group, meta);
    // Make joining idempotent, so that a client that retries a join does not have to leave twice.
    if (groups.count(group) > 0 && groups.groupsOf(session.process).includes(group)) {
      groups.update(group, session.process, () => meta);
      return;
    }
    session.reserveSlot();
    groups.join(group, session.process, { meta });
  }

  leave(session: HttpSession, scope: string, group: string): void {
    if (!this.scope(scope).groups.leave(group, session.process)) throw notHeld("membership of group", group);
  }

  publish(scope: string, group: string, { from, message }: Publish): number {
    return this.#groupsFor(scope, group).publish(group, message, this.#from(from));
  }

  send({ from, message, to }: Send): void {
    this.#options.node.send(this.#address(to), message, this.#from(from));
  }

  async call({ from, message, timeoutMs, to }: Call, signal?: AbortSignal): Promise<unknown> {
    const { node } = this.#options;
    const answer = await this.#withWaitLimit(() =>
      node.call(this.#address(to), message, { timeoutMs, signal, ...this.#from(from) }),
    );
    return toJson(answer);
  }

  /** Lists the object types. The result is cached briefly, because this queries the hosting nodes. */
  objectTypes(): Promise<readonly ObjectTypeView[]> {
    const { clock, node } = this.#options;
    const { monotonicMs } = clock.now();
    if (this.#cachedTypes === undefined || monotonicMs - this.#cachedTypes.atMs > CACHE_MS)
      this.#cachedTypes = { seen: this.#withWaitLimit(() => objectTypesOf(node)), atMs: monotonicMs };
    return this.#cachedTypes.seen;
  }

  callsOfType(type: string) {
    return this.#withWaitLimit(() => callsOfType(this.#options.node, type));
  }

  loadOfNode(target: string) {
    return this.#withWaitLimit(() => loadOfNode(this.#options.node, target));
  }

  singletons(): readonly SingletonView[] {
    return singletonsOf(this.#options.node);
  }

  reply(session: HttpSession, reply: Reply): void {
    session.answer(reply.call, "error" in reply ? { error: reply.error } : { result: reply.result });
  }

  monitor(session: HttpSession, target: Target): string {
    session.reserveSlot();
    const monitor = this.#options.node.monitor(this.#target(target));
    const id = session.nextMonitorId();
    session.monitors.set(id, monitor);
    void monitor.down.then(({ node, pid, reason }) => {
      if (session.monitors.delete(id))
        session.notify("down", { monitor: id, pid, node, reason: toJson(reason) });
    });
    return id;
  }

  demonitor(session: HttpSession, id: string): void {
    const monitor = session.monitors.get(id);
    if (monitor === undefined)
      throw new ServiceError(
        "NO_SUCH_MONITOR",
        `The monitor ${JSON.stringify(id)} has fired, was ended, or never existed.`,
      );
    session.monitors.delete(id);
    monitor.cancel();
  }

  sessionView(session: HttpSession) {
    const { node } = this.#options;
    const { expiresInMs, leases, pid, process, ttlMs } = session;
    const scopes = [...this.#options.scopes.values()];
    return {
      session: session.id,
      pid,
      node: node.id,
      ttlMs,
      expiresInMs: expiresInMs === undefined ? null : Math.ceil(expiresInMs),
      names: scopes.flatMap(({ names }) => names.namesOf(process)),
      strictNames: Array.from(leases, ([key, { token }]) => ({ ...nameOfKey(key), token: token.toString() })),
      groups: scopes.flatMap(({ groups }) => groups.groupsOf(process)),
      waiting: session.inbox.waiting,
    };
  }

  readGauges(gauges: Gauges): void {
    gauges.releases({ waits: this.#waits });
  }

  #from(session: string | undefined) {
    if (session === undefined) return {};
    const sender = this.#options.sessions.get(session);
    sender.touch();
    return { from: sender.process };
  }

  #address(to: Send["to"]): Address | ObjectAddress {
    const { internals } = this.#options;
    if ("pid" in to) {
      internals.checkPid(to.pid);
      return to.pid as Pid;
    }
    if ("object" in to) internals.checkObjectType(to.object);
    else this.#usableScope(to.scope);
    return to;
  }

  /** Returns a scope in which the client is about to register or call a name. */
  #usableScope(name: string | undefined): Scope {
    const scope = this.scope(name);
    this.#options.internals.checkScope(scope.scope);
    return scope;
  }

  /** Returns the groups of a scope in which the client is about to join a group or publish to it. */
  #groupsFor(name: string, group: string): Scope["groups"] {
    const { groups, scope } = this.scope(name);
    this.#options.internals.checkGroup(scope, group);
    return groups;
  }

  #target(target: Target): MonitorTarget {
    if ("pid" in target) return target.pid as Pid;
    if ("node" in target) return { node: target.node as NodeId };
    if ("object" in target) return target;
    this.scope(target.scope);
    return target;
  }

  async #withWaitLimit<T>(ask: () => Promise<T>): Promise<T> {
    const { waits } = this.#options.limits;
    if (this.#waits >= waits)
      throw new LimitExceededError("waits", waits, "Too many requests are waiting for the cluster");
    this.#waits += 1;
    try {
      return await ask();
    } finally {
      this.#waits -= 1;
    }
  }
}

function notHeld(what: string, name: string): ServiceError {
  return new ServiceError("NOT_HELD", `The session does not hold the ${what} ${JSON.stringify(name)}.`);
}
