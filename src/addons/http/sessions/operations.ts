import type { z } from "@hono/zod-openapi";
import {
  instancesOf,
  keyOf,
  nameOfKey,
  type ObjectTypeView,
  objectTypesOf,
  openApplicationOverview,
  type ServiceView,
  servicesOf,
} from "../../../api/inside.ts";
import {
  type Address,
  type ClusterNode,
  createPubSub,
  type MonitorTarget,
  type ObjectAddress,
  type Scope,
  type ServiceAddress,
} from "../../../index.ts";
import {
  InvalidArgumentError,
  LimitExceededError,
  NameTakenError,
  NoSuchNameError,
} from "../../../kernel/errors/errors.ts";
import { isPrivatePid, type NodeId, type Pid } from "../../../kernel/ids.ts";
import { asEviction, FOLLOWS_ROUTING } from "../../../kernel/internal-symbols.ts";
import type { Gauges } from "../../../kernel/telemetry/gauges.ts";
import {
  checkPubSubName,
  checkTopic,
  prefixGroupsOf,
  subscriberGroupPrefix,
} from "../../../kernel/validation/topic-names.ts";
import { looseFields } from "../../../kernel/validation/unknown-fields.ts";
import { toJson } from "../../web/json.ts";
import { ServiceError } from "../../web/problem.ts";
import type { ServiceBase } from "../base.ts";
import { holderJson, registrationJson } from "../feeds/tables.ts";
import type * as schemas from "../schemas.ts";
import type { HttpSession } from "./session.ts";
import type { Sessions } from "./sessions.ts";

/** How long the reports on object types, services and the application are cached. */
const CACHE_MS = 1_000;

/** The fields of the error for a call that was refused before it was sent. */
const NOT_BEGUN = { outcome: "none" } as const;

type Send = z.output<typeof schemas.send>;
type Call = z.output<typeof schemas.call>;
type Publish = z.output<typeof schemas.publish>;
type Register = z.output<typeof schemas.register>;
type RegisterStrict = z.output<typeof schemas.registerStrict>;
type Target = z.output<typeof schemas.monitorTarget>;

/** The operations that clients can perform over both HTTP and WebSockets. Throws the library's errors and `ServiceError`. */
export class Operations {
  readonly #base: ServiceBase;
  readonly #sessions: Sessions;
  #waits = 0;
  /** Lists the object types. */
  readonly objectTypes: () => Promise<readonly ObjectTypeView[]> = this.#cached(objectTypesOf);
  /** Lists the services that have an instance. */
  readonly services: () => Promise<readonly ServiceView[]> = this.#cached(servicesOf);
  /** Sums the traffic of services, objects and clients. */
  readonly application: ReturnType<typeof openApplicationOverview>;

  constructor(base: ServiceBase, sessions: Sessions) {
    this.#base = base;
    this.#sessions = sessions;
    this.application = this.#cached(openApplicationOverview(base.node, base.clock));
  }

  /** Number of requests that are waiting for the cluster. */
  get waits(): number {
    return this.#waits;
  }

  scope(scope = "default"): Scope {
    const known = this.#base.scopes.get(scope);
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
    const registration = await this.withWaitLimit(() =>
      session.withSlot(() => register(name, session.process, { meta, timeoutMs, signal })),
    );
    return registrationJson(registration);
  }

  async unregister(session: HttpSession, scope: string, name: string): Promise<void> {
    const { names } = this.scope(scope);
    const undo = session.expectRelease(scope, name);
    let isFreed = false;
    try {
      isFreed = await this.withWaitLimit(() => names.unregister(name, { pid: session.pid }));
    } finally {
      if (!isFreed) undo();
    }
    if (!isFreed) throw notHeld("name", name);
  }

  /** Unregisters a name. With `pid`, the holder's node compares it and frees the name in one step. */
  async evict(scope: string, name: string, pid: string | undefined): Promise<void> {
    const { names } = this.#usableScope(scope);
    const options = asEviction({ pid: pid as Pid | undefined });
    if (await this.withWaitLimit(() => names.unregister(name, options))) return;
    const holder = names.whereis(name)?.pid;
    if (pid === undefined || holder === undefined || holder === pid) throw new NoSuchNameError(name);
    throw new NameTakenError(name, holder, "The holder has changed. Check the new one before you evict it.");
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
    const lease = await this.withWaitLimit(() =>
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
    const holder = await this.withWaitLimit(() => strictNames.lookup(name, { timeoutMs }));
    if (holder === undefined) throw new NoSuchNameError(name);
    return holderJson(name, holder);
  }

  join(session: HttpSession, scope: string, group: string, meta: unknown): void {
    const groups = this.#groupsFor(scope, group);
    this.#base.internals.checkMeta(scope, group, meta);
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

  /** Returns the number of nodes with subscribers, or null with `routing: "bus"`, where only NATS knows them. */
  async publishToTopic(name: string, topic: string, message: unknown): Promise<number | null> {
    const { node } = this.#base;
    const prefix = subscriberGroupPrefix(checkPubSubName(name));
    const subscribers = prefix + checkTopic(topic);
    const groups = this.#groupsFor("default", subscribers);
    // Each node with that routing has a member in the group of the empty topic.
    const onBus = groups.sharedMembers(prefix).filter(({ pid }) => isPrivatePid(pid));
    // A pub-sub lasts as long as the node, so a client can open only those that the cluster already has.
    if (onBus.length === 0) return groups.publish(subscribers, message);
    const options = { name, routing: "bus", [FOLLOWS_ROUTING]: true } as const;
    const pubsub = createPubSub(node, options);
    // This rejects if NATS refuses the connection or the subjects of topics. The readiness probe then fails too.
    if (!onBus.some((member) => member.node === node.id)) await this.withWaitLimit(() => node.settled());
    pubsub.broadcast(topic, message);
    // This node keeps its routing if a deploy changes that of the others to "table".
    const usesTable = (group: string): boolean =>
      groups.sharedMembers(group).some((member) => onBus.every((other) => other.node !== member.node));
    if (groups.count(subscribers) > 0 || prefixGroupsOf(name, topic).some(usesTable))
      groups.publish(subscribers, message);
    return null;
  }

  send({ from, message, to }: Send): void {
    this.#base.node.send(this.#address(to, message), message, this.#from(from));
  }

  async call({ from, message, timeoutMs, to }: Call, signal?: AbortSignal): Promise<unknown> {
    const { node } = this.#base;
    const answer = await this.withWaitLimit(
      () => node.call(this.#address(to, message), message, { timeoutMs, signal, ...this.#from(from) }),
      NOT_BEGUN,
    );
    return toJson(answer);
  }

  monitor(session: HttpSession, target: Target): string {
    session.reserveSlot();
    const monitor = this.#base.node.monitor(this.#target(target));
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
    const { node } = this.#base;
    const { expiresInMs, leases, pid, process, ttlMs } = session;
    const scopes = [...this.#base.scopes.values()];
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

  /** @param refusal extra fields of the error if the limit is reached */
  async withWaitLimit<T>(ask: () => Promise<T>, refusal: object = {}): Promise<T> {
    const { waits } = this.#base.limits;
    if (this.#waits >= waits)
      throw Object.assign(
        new LimitExceededError("waits", waits, "Too many requests are waiting for the cluster"),
        refusal,
      );
    this.#waits += 1;
    try {
      return await ask();
    } finally {
      this.#waits -= 1;
    }
  }

  readGauges(gauges: Gauges): void {
    gauges.releases({ waits: this.#waits });
  }

  #from(session: string | undefined) {
    return session === undefined ? {} : { from: this.#sessions.touch(session).process };
  }

  #address(to: Send["to"], message: unknown): Address | ObjectAddress | ServiceAddress {
    const { internals } = this.#base;
    if ("pid" in to) {
      internals.checkPid(to.pid);
      return to.pid as Pid;
    }
    if ("object" in to) internals.checkObjectType(to.object);
    else if ("service" in to) this.#refuseStream(to.service, looseFields<"call">(message).call);
    else this.#usableScope(to.scope);
    return to;
  }

  /** The node refuses streams too, but it only logs that for a one-way message. */
  #refuseStream(service: string, method: unknown): void {
    if (typeof method !== "string") return;
    const instances = instancesOf(this.#base.node, service);
    if (instances.some(({ calls, reads }) => calls.includes(method) || reads.includes(method))) return;
    if (!instances.some(({ streams }) => streams.includes(method))) return;
    const detail = `${service}.${method}() is a stream. The HTTP API reaches only calls and reads.`;
    throw Object.assign(
      new InvalidArgumentError("message.call", method, "a call or read", detail),
      NOT_BEGUN,
    );
  }

  /** Caches a list briefly, because building it queries other nodes. */
  #cached<T>(list: (node: ClusterNode) => Promise<T>): () => Promise<T> {
    let last: { readonly seen: Promise<T>; readonly atMs: number } | undefined;
    return () => {
      const { clock, node } = this.#base;
      const { monotonicMs } = clock.now();
      if (last === undefined || monotonicMs - last.atMs > CACHE_MS)
        last = { seen: this.withWaitLimit(() => list(node)), atMs: monotonicMs };
      return last.seen;
    };
  }

  /** Returns a scope in which the client is about to register or call a name. */
  #usableScope(name: string | undefined): Scope {
    const scope = this.scope(name);
    this.#base.internals.checkScope(scope.scope);
    return scope;
  }

  /** Returns the groups of a scope in which the client is about to join a group or publish to it. */
  #groupsFor(name: string, group: string): Scope["groups"] {
    const { groups, scope } = this.scope(name);
    this.#base.internals.checkGroup(scope, group);
    return groups;
  }

  #target(target: Target): MonitorTarget {
    if ("pid" in target) return target.pid as Pid;
    if ("node" in target) return { node: target.node as NodeId };
    if ("object" in target) return target;
    this.scope(target.scope);
    return target;
  }
}

function notHeld(what: string, name: string): ServiceError {
  return new ServiceError("NOT_HELD", `The session does not hold the ${what} ${JSON.stringify(name)}.`);
}
