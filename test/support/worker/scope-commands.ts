import {
  type Member,
  type NameEvent,
  NameTakenError,
  type NodeId,
  type Pid,
  type PublishOptions,
  type RegisterOptions,
  type Registration,
  type Scope,
  type UnregisterOptions,
  type WaitingOptions,
  type WatchIterator,
} from "../../../src/index.ts";
import { type SerializedError, serializeError, type WorkerEvent } from "./protocol.ts";
import { type ResolverName, resolverOf } from "./resolvers.ts";

export interface RegisterCommand extends RegisterOptions {
  readonly resolve?: ResolverName;
}

/** Describes a metadata update as data, because a function cannot be sent over IPC. */
export type Change = { readonly add: number } | { readonly set: unknown } | { readonly throws: string };

export interface RaceOutcome {
  readonly won: readonly number[];
  readonly lost: ReadonlyMap<number, Pid>;
  /** All errors other than `NameTakenError`. */
  readonly failed: readonly SerializedError[];
}

export interface WriteAndLook {
  readonly registration: Registration;
  /** The node's own lookup of the name, in the tick in which the write resolved. */
  readonly seen: Registration | undefined;
}

/** The commands that a test can run on the names and groups of one scope in a worker. */
export class ScopeCommands {
  readonly #scope: Scope;
  readonly #emit: (event: WorkerEvent) => void;
  readonly #watches: Map<number, AbortController>;
  #lazy: WatchIterator<NameEvent> | undefined;

  constructor(scope: Scope, emit: (event: WorkerEvent) => void, watches: Map<number, AbortController>) {
    this.#scope = scope;
    this.#emit = emit;
    this.#watches = watches;
  }

  register(name: string, pid: Pid, options: RegisterCommand = {}): Promise<Registration> {
    return this.#scope.names.register(name, pid, this.#resolved(options));
  }

  async registerAndLook(name: string, pid: Pid, options: RegisterCommand = {}): Promise<WriteAndLook> {
    return this.#look(await this.register(name, pid, options));
  }

  /** Concurrently registers the names `<prefix>0`, `<prefix>1` and so on for one process. */
  async registerMany(prefix: string, count: number, pid: Pid, meta?: unknown): Promise<number> {
    const names = Array.from({ length: count }, (_, index) => `${prefix}${index}`);
    await Promise.all(names.map((name) => this.#scope.names.register(name, pid, { meta })));
    return names.length;
  }

  /** Concurrently registers one numbered name for each process. */
  async registerEach(prefix: string, pids: readonly Pid[]): Promise<void> {
    await Promise.all(pids.map((pid, index) => this.#scope.names.register(`${prefix}${index}`, pid)));
  }

  /** Concurrently tries to register numbered names. Returns the numbers that it won, and the holders of the others. */
  async raceMany(prefix: string, count: number, pid: Pid): Promise<RaceOutcome> {
    const won: number[] = [];
    const lost = new Map<number, Pid>();
    const failed: SerializedError[] = [];
    const attempt = async (index: number): Promise<void> => {
      try {
        await this.#scope.names.register(`${prefix}${index}`, pid);
        won.push(index);
      } catch (error) {
        if (error instanceof NameTakenError) lost.set(index, error.holder);
        else failed.push(serializeError(error));
      }
    };
    await Promise.all(Array.from({ length: count }, (_, index) => attempt(index)));
    return { won, lost, failed };
  }

  async unregisterMany(prefix: string, indexes: readonly number[]): Promise<number> {
    const freed = await Promise.all(
      indexes.map((index) => this.#scope.names.unregister(`${prefix}${index}`)),
    );
    return freed.filter((was) => was).length;
  }

  reregister(name: string, pid: Pid, options: RegisterCommand = {}): Promise<Registration> {
    return this.#scope.names.reregister(name, pid, this.#resolved(options));
  }

  async reregisterAndLook(name: string, pid: Pid, options: RegisterCommand = {}): Promise<WriteAndLook> {
    return this.#look(await this.reregister(name, pid, options));
  }

  update(name: string, change: Change, options?: WaitingOptions): Promise<Registration> {
    return this.#scope.names.update(name, (meta) => applied(change, meta), options);
  }

  async updateAndLook(name: string, change: Change): Promise<WriteAndLook> {
    return this.#look(await this.update(name, change));
  }

  transfer(name: string, to: Pid, options?: WaitingOptions): Promise<Registration> {
    return this.#scope.names.transfer(name, to, options);
  }

  async transferAndLook(name: string, to: Pid): Promise<WriteAndLook> {
    return this.#look(await this.transfer(name, to));
  }

  unregister(name: string, options?: UnregisterOptions): Promise<boolean> {
    return this.#scope.names.unregister(name, options);
  }

  async unregisterAndLook(name: string): Promise<Registration | undefined> {
    await this.#scope.names.unregister(name);
    return this.#scope.names.whereis(name);
  }

  whereis(name: string): Registration | undefined {
    return this.#scope.names.whereis(name);
  }

  waitFor(name: string, options?: WaitingOptions): Promise<Registration> {
    return this.#scope.names.waitFor(name, options);
  }

  /** Returns the holder of each name, sorted by name. */
  names(): Readonly<Record<string, Pid>> {
    const entries = [...this.#scope.names.list()].map(({ name, pid }) => [name, pid] as const);
    return Object.fromEntries(entries.sort(([left], [right]) => (left < right ? -1 : 1)));
  }

  list(): readonly Registration[] {
    return [...this.#scope.names.list()];
  }

  count(node?: NodeId): number {
    return this.#scope.names.count({ node });
  }

  namesOf(pid: Pid): readonly string[] {
    return this.#scope.names.namesOf(pid);
  }

  watchNames(name?: string): number {
    return this.#follow(
      (signal) => this.#scope.names.watch(name, { signal }),
      (watch, event) => ({ kind: "name", watch, event }),
    );
  }

  /** Watches all names, but consumes events only when `readNames` is called. */
  watchNamesLazily(): void {
    this.#lazy = this.#scope.names.watch();
  }

  async readNames(count: number): Promise<readonly NameEvent[]> {
    const events: NameEvent[] = [];
    while (events.length < count) {
      const next = await this.#lazy?.next();
      if (next?.value === undefined) break;
      events.push(next.value);
    }
    return events;
  }

  join(group: string, pids: Pid | readonly Pid[], options?: { readonly meta?: unknown }): void {
    this.#scope.groups.join(group, pids, options);
  }

  joinAndLook(group: string, pid: Pid): readonly Member[] {
    this.#scope.groups.join(group, pid);
    return this.#scope.groups.members(group);
  }

  leave(group: string, pids: Pid | readonly Pid[]): boolean {
    return this.#scope.groups.leave(group, pids);
  }

  updateMember(group: string, pid: Pid, change: Change): void {
    this.#scope.groups.update(group, pid, (meta) => applied(change, meta));
  }

  /** Returns the group's members, sorted by pid. */
  members(group: string): readonly Member[] {
    return [...this.#scope.groups.members(group)].sort((left, right) => (left.pid < right.pid ? -1 : 1));
  }

  localMembers(group: string): readonly Member[] {
    return this.#scope.groups.localMembers(group);
  }

  groups(): readonly string[] {
    return [...this.#scope.groups.list()].sort();
  }

  groupsOf(pid: Pid): readonly string[] {
    return [...this.#scope.groups.groupsOf(pid)].sort();
  }

  countMembers(group: string, node?: NodeId): number {
    return this.#scope.groups.count(group, { node });
  }

  publish(group: string, message: unknown, options?: PublishOptions): number {
    return this.#scope.groups.publish(group, message, options);
  }

  /** Reports group events, starting with the current members. */
  watchGroups(group?: string): number {
    return this.#follow(
      (signal) => this.#scope.groups.watch(group, { signal }),
      (watch, event) => ({ kind: "group", watch, event }),
    );
  }

  #look(registration: Registration): WriteAndLook {
    return { registration, seen: this.#scope.names.whereis(registration.name) };
  }

  #resolved({ resolve, ...options }: RegisterCommand): Parameters<Scope["names"]["register"]>[2] {
    if (resolve === undefined) return options;
    const onCall = (clash: Parameters<Parameters<typeof resolverOf>[1]>[0]): void =>
      this.#emit({ kind: "resolving", resolver: resolve, clash });
    return { ...options, resolve: resolverOf(resolve, onCall) };
  }

  #follow<T>(
    open: (signal: AbortSignal) => AsyncIterable<T>,
    toEvent: (watch: number, event: T) => WorkerEvent,
  ): number {
    return follow(this.#watches, open, (watch, event) => this.#emit(toEvent(watch, event)));
  }
}

/** Consumes a watch's events in the background until it ends. */
export function follow<T>(
  watches: Map<number, AbortController>,
  open: (signal: AbortSignal) => AsyncIterable<T>,
  onEvent: (watch: number, event: T) => void,
): number {
  const watch = watches.size + 1;
  const controller = new AbortController();
  watches.set(watch, controller);
  const events = open(controller.signal);
  void (async () => {
    for await (const event of events) onEvent(watch, event);
  })().catch(() => {
    // The node was closed by force. The test that causes this checks it separately.
  });
  return watch;
}

function applied(change: Change, meta: unknown): unknown {
  if ("add" in change) return Number(meta) + change.add;
  if ("set" in change) return change.set;
  throw new RangeError(change.throws);
}
