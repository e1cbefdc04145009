import type { GroupEvent } from "../../groups/types.ts";
import { InvariantError, LimitExceededError, type RollcallError } from "../../kernel/errors/errors.ts";
import { printAs } from "../../kernel/logging/custom-inspect.ts";
import type { ResolverRef } from "../../machine/types.ts";
import type { Resolver } from "../../resolve/types.ts";
import { Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { EventStreams } from "../../runtime/watches/event-streams.ts";
import { Subjects } from "../../wire/subjects.ts";
import type { NodeCore } from "../core.ts";
import type { ScopeStrictNames } from "../strict/scope-strict-names.ts";
import type { Scope } from "../types.ts";
import { ScopeGroups } from "./scope-groups.ts";
import { ScopeNames } from "./scope-names.ts";

type MakeStrictNames = (scope: string, groupEvents: EventStreams<GroupEvent>) => ScopeStrictNames;

/** One scope that this node has open, or is opening. */
class OpenScope implements Scope {
  static {
    printAs(OpenScope, "Scope", ({ scope }) => ({ scope }));
  }

  readonly scope: string;
  readonly names: ScopeNames;
  readonly strictNames: ScopeStrictNames;
  readonly groups: ScopeGroups;
  /** The id by which the state machine refers to this scope's resolver. */
  readonly resolver: ResolverRef;

  constructor(core: NodeCore, scope: string, resolver: ResolverRef, makeStrictNames: MakeStrictNames) {
    const names = core.machine.names(scope);
    const groups = core.machine.groups(scope);
    if (names === undefined || groups === undefined)
      throw new InvariantError(`the machine has opened scope ${scope}`);
    this.scope = scope;
    this.resolver = resolver;
    const watched = { names: false, groups: false };
    const onInterest = (table: keyof typeof watched) => (isWatched: boolean) => {
      watched[table] = isWatched;
      core.machineDriver.feed({ kind: "watching", scope, ...watched });
    };
    this.names = new ScopeNames(core, scope, names, onInterest("names"));
    this.groups = new ScopeGroups(core, scope, groups, onInterest("groups"));
    this.strictNames = makeStrictNames(scope, this.groups.streams);
  }

  close(error: RollcallError | undefined): void {
    this.names.streams.close(error);
    this.strictNames.streams.close(error);
    this.groups.streams.close(error);
  }
}

/** The scopes of one node. */
export class Scopes {
  readonly #core: NodeCore;
  readonly #defaultResolver: Resolver;
  readonly #makeStrictNames: MakeStrictNames;
  readonly #open = new Map<string, OpenScope>();
  /** Hashes of all subscribed scopes, including those whose opening was abandoned. They all count against `limits.scopes`. */
  readonly #hashes = new Set<string>();
  /** Scopes whose subscription the bus has not confirmed yet. */
  readonly #unconfirmed = new Map<string, Promise<void>>();

  constructor(core: NodeCore, defaultResolver: Resolver, makeStrictNames: MakeStrictNames) {
    this.#core = core;
    this.#makeStrictNames = makeStrictNames;
    this.#defaultResolver = defaultResolver;
  }

  get(scope: string): OpenScope | undefined {
    return this.#open.get(scope);
  }

  all(): Iterable<OpenScope> {
    return this.#open.values();
  }

  /** True if this node subscribes to the scope with this hash, as it appears in subjects. */
  hasHash(hash: string): boolean {
    return this.#hashes.has(hash);
  }

  /**
   * Opens a scope, or waits until it is open, and sets its resolver.
   *
   * @throws LimitExceededError over `limits.scopes`; the bus's error if it rejects the subscription; the errors of a `Wait`
   */
  async open(scope: string, resolve: Resolver | undefined, wait: WaitOptions): Promise<OpenScope> {
    const { limits, requests, resolvers, subjects, waits } = this.#core;
    const hash = subjects.scopeHash(scope);
    // Check before any setup: a rejected request would leave state behind that `limits.scopes` does not count.
    waits.checkCapacity(wait);
    if (!this.#hashes.has(hash) && this.#hashes.size >= limits.scopes) {
      throw new LimitExceededError("scopes", limits.scopes, "This node has too many open scopes");
    }
    const listening = this.#open.has(scope) ? undefined : this.#subscribe(scope, hash);
    if (listening !== undefined) await new Wait<void>(waits, wait).follow(listening);
    const known = this.#open.get(scope);
    const resolver = known?.resolver ?? resolvers.add(resolve ?? this.#defaultResolver);
    if (known !== undefined && resolve !== undefined) resolvers.replace(resolver, resolve);
    resolvers.scopeRefs.set(scope, resolver);
    let opened = known;
    await requests.submit(
      wait,
      (request) => ({ kind: "openScope", request, scope, resolver }),
      // Create the scope synchronously, because the effects that follow already refer to it.
      () => {
        opened ??= new OpenScope(this.#core, scope, resolver, this.#makeStrictNames);
        this.#open.set(scope, opened);
      },
    );
    if (opened === undefined) throw new InvariantError(`scope ${scope} is open`);
    return opened;
  }

  /** Subscribes to a scope. Returns a promise for the bus's confirmation, or undefined if there is nothing to wait for. */
  #subscribe(scope: string, hash: string): Promise<void> | undefined {
    const pending = this.#unconfirmed.get(scope);
    if (pending !== undefined) return pending;
    const own = this.#core.subjects.scope(scope);
    const subject = Subjects.withAnySender(own);
    this.#hashes.add(hash);
    this.#core.connection.subscribe(subject);
    const confirmation = this.#core.connection.confirm?.(own).finally(() => this.#unconfirmed.delete(scope));
    if (confirmation === undefined) return undefined;
    this.#unconfirmed.set(scope, confirmation);
    confirmation.catch(() => {
      this.#hashes.delete(hash);
      this.#core.connection.unsubscribe(subject);
    });
    return confirmation;
  }

  /** Called when a node came up, went down, or opened a scope. */
  membershipChanged(): void {
    for (const scope of this.#open.values()) scope.groups.messaging.membershipChanged();
  }

  close(error: RollcallError | undefined): void {
    for (const scope of this.#open.values()) scope.close(error);
  }
}
