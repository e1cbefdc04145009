import type { ResolverOutcome, ResolverReport } from "../../global/clash/clash-coordinator.ts";
import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { SetsByKey } from "../../kernel/collections/sets-by-key.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import type { Pid } from "../../kernel/ids.ts";
import type { LogLimiter } from "../../kernel/logging/log-limiter.ts";
import { Value } from "../../kernel/values/value.ts";
import type { ByteLimit } from "../../kernel/values/value-walk.ts";
import type { ResolverRef } from "../../machine/types.ts";
import type { ResolverKeys } from "../../monitor/node-context.ts";
import {
  defaultResolver,
  keepNewest,
  keepOldest,
  notifyAll,
  randomExit,
  randomNotify,
  unwrap,
} from "../../resolve/resolvers.ts";
import type { Clash, Contender, Resolver } from "../../resolve/types.ts";
import { checkVerdict } from "../../resolve/verdict.ts";
import type { Counts } from "../telemetry/counts.ts";
import type { Callbacks } from "./callbacks.ts";

const EXPECTED_VERDICT =
  "{ keep, losers, meta? }, where keep is the pid of a contender and losers " +
  '"exit" or "notify", or { keep: "none", notify }, where notify is true or false';

/** Handles are never closed, and a program may make a definition for each name. */
const MAX_DEFINITIONS = 10_000;

/** The resolvers that every node has, by key. */
const BUILT_IN: ReadonlyMap<string, Resolver> = new Map(
  Object.entries({ keepNewest, keepOldest, notifyAll, randomExit, randomNotify }).map(([name, resolver]) => [
    `rollcall/${name}`,
    resolver,
  ]),
);

/** The key of a resolver that no other node can find. */
const UNNAMED = "rollcall/unnamed";

/** For each kind of failure, because one faulty resolver can fail in thousands of clashes. */
export const RESOLVER_LINES_PER_MINUTE = 10;

interface ResolverTableOptions {
  readonly callbacks: Callbacks;
  readonly resolverMs: number;
  readonly metadata: ByteLimit;
  readonly counts: Counts;
  readonly logger: Pick<LogLimiter, "warn" | "error">;
}

/** Stores and runs the clash resolvers. The state machine holds only plain data, so it refers to them by number. */
export class ResolverTable implements ResolverKeys {
  /** The resolver of each open scope. */
  readonly scopeRefs = new Map<string, ResolverRef>();
  readonly #options: ResolverTableOptions;
  readonly #byRef = new Map<ResolverRef, Resolver>();
  readonly #byDefinition = new Map<string, Resolver>();
  readonly #keys = new WeakMap<Resolver, string>(Array.from(BUILT_IN, ([key, resolver]) => [resolver, key]));
  /** The calls of `register` that wait for a name with a resolver, by process, scope and name. */
  readonly #waiters = new SetsByKey<string, object>();
  #lastRef: ResolverRef = 0;

  constructor(options: ResolverTableOptions) {
    this.#options = options;
  }

  add(resolver: Resolver): ResolverRef {
    this.#lastRef += 1;
    this.#byRef.set(this.#lastRef, resolver);
    return this.#lastRef;
  }

  /** Remembers the resolver of a typed name, for the registrations that its handles transfer to this node. */
  define(scope: string, definition: string, resolver: Resolver): void {
    this.#byDefinition.set(definitionKey(scope, definition), resolver);
    evictOldest(this.#byDefinition, MAX_DEFINITIONS);
    if (!this.#keys.has(resolver)) this.#keys.set(resolver, definition);
  }

  /** Lets a process be given the name while `waiting` runs, which then sets a resolver of its own. */
  async whileWaiting<T>(scope: string, name: string, pid: Pid, waiting: Promise<T>): Promise<T> {
    const key = waiterKey(scope, name, pid);
    this.#waiters.add(key, waiting);
    return await waiting.finally(() => this.#waiters.delete(key, waiting));
  }

  keyOf(scope: string, ref: ResolverRef, held?: string, preferred?: string): string | undefined {
    const resolver = this.#find(scope, held) ?? this.#byRef.get(ref);
    if (resolver === undefined || unwrap(resolver) === unwrap(this.ofScope(scope))) return undefined;
    return this.#find(scope, preferred) === resolver
      ? preferred
      : (held ?? this.#keys.get(resolver) ?? UNNAMED);
  }

  has(scope: string, key: string, name: string, pid: Pid): boolean {
    return this.#find(scope, key) !== undefined || this.#waiters.get(waiterKey(scope, name, pid)).size > 0;
  }

  #find(scope: string, key: string | undefined): Resolver | undefined {
    return key === undefined
      ? undefined
      : (this.#byDefinition.get(definitionKey(scope, key)) ?? BUILT_IN.get(key));
  }

  ofScope(scope: string): Resolver {
    return this.get(this.scopeRefs.get(scope) ?? 0);
  }

  get(ref: ResolverRef): Resolver {
    return this.#byRef.get(ref) ?? defaultResolver;
  }

  replace(ref: ResolverRef, resolver: Resolver): void {
    this.#byRef.set(ref, resolver);
  }

  forget(ref: ResolverRef): void {
    this.#byRef.delete(ref);
  }

  /**
   * Runs a resolver, or the default resolver if `ref` is no longer known. Never throws.
   *
   * @param report gets the outcome, synchronously if the resolver is synchronous. Otherwise it gets `running` first
   * @param definition the key of a resolver that takes precedence, if this node has it
   */
  run(
    ref: ResolverRef,
    clash: Clash,
    report: (report: ResolverReport) => void,
    definition?: string,
    hasTakeover = false,
  ): void {
    const resolver = this.#find(clash.scope, definition) ?? this.get(ref);
    if (hasTakeover && unwrap(resolver) === defaultResolver) {
      report({ kind: "default" });
      return;
    }
    const onVerdict = (verdict: unknown): void => report(this.#parseVerdict(verdict, clash));
    const fail = (error: unknown): void => report(this.#failed(clash, error));
    const { name, scope } = clash;
    const describe = () => ({
      callback: "resolver",
      subject: `name ${quote(name)}`,
      details: { name, scope },
    });
    // The verdict is checked against the original, whatever the resolver does to its argument.
    const copy = { name, scope, contenders: clash.contenders.map(copyOfContender) };
    try {
      const verdict = this.#options.callbacks.run({ describe, slowMs: this.#options.resolverMs }, () =>
        resolver(copy),
      );
      if (verdict instanceof Promise) {
        report({ kind: "running" });
        verdict.then(onVerdict, fail);
      } else onVerdict(verdict);
    } catch (error) {
      fail(error);
    }
  }

  timedOut({ name, scope }: Pick<Clash, "name" | "scope">): void {
    this.#options.logger.warn(
      { name, scope, resolverMs: this.#options.resolverMs },
      "A resolver took longer than limits.resolverMs. keepOldest decides instead.",
    );
  }

  #parseVerdict(result: unknown, clash: Clash): ResolverOutcome {
    const verdict = checkVerdict(result, clash);
    if (verdict === undefined)
      return this.#failed(clash, new InvalidArgumentError("verdict", result, EXPECTED_VERDICT));
    if ("notify" in verdict) return { kind: "none", notify: verdict.notify };
    try {
      const meta =
        verdict.meta === undefined ? undefined : Value.encode(verdict.meta, this.#options.metadata, "meta");
      return { kind: "keep", winner: verdict.keep, meta, losers: verdict.losers };
    } catch (error) {
      return this.#failed(clash, error);
    }
  }

  #failed({ name, scope }: Clash, error: unknown): ResolverOutcome {
    const { counts, logger } = this.#options;
    counts.resolverErrors += 1;
    logger.error({ name, scope, error }, "A resolver failed. keepOldest decides instead.", scope);
    return { kind: "failed" };
  }
}

function definitionKey(scope: string, definition: string): string {
  return `${scope.length}:${scope}${definition}`;
}

function waiterKey(scope: string, name: string, pid: Pid): string {
  return `${pid} ${definitionKey(scope, name)}`;
}

/** Copies a contender. If `meta` is a getter it stays a getter, because such metadata is decoded again for each reader. */
function copyOfContender(contender: Contender): Contender {
  return Object.defineProperties({}, Object.getOwnPropertyDescriptors(contender)) as Contender;
}
