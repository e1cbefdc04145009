import type { NameEvent } from "../../global/types.ts";
import { InvalidArgumentError, NotLocalError, TimeoutError } from "../../kernel/errors/errors.ts";
import { checkNodeId, isPidOnNode, nodeOfPid, type Pid } from "../../kernel/ids.ts";
import { isEviction, isInternal } from "../../kernel/internal-symbols.ts";
import { printAs } from "../../kernel/logging/custom-inspect.ts";
import { checkText } from "../../kernel/validation/text.ts";
import { copyWithMeta, type Value } from "../../kernel/values/value.ts";
import type { NameReader } from "../../machine/types.ts";
import type { Registration, Resolver } from "../../resolve/types.ts";
import { expectFlag, expectRegistration, memoryOfRequest } from "../../runtime/machine-requests.ts";
import type { PidLike, Selector, WaitingOptions, WatchIterator, WatchOptions } from "../../runtime/types.ts";
import { checkFunction, checkSignal, toWaitOptions } from "../../runtime/waiting/wait-options.ts";
import { formatOperation, Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import { EventStreams, type Watcher } from "../../runtime/watches/event-streams.ts";
import { checkChange, checkOptions, type Method, toPid } from "../arguments.ts";
import type { NodeCore } from "../core.ts";
import { copyNameEvent } from "../event-copies.ts";
import { namesHandle } from "../handles/handles.ts";
import { missingNameHint } from "../messaging/addressing.ts";
import { runWaiting } from "../run-waiting.ts";
import type {
  CountOptions,
  NameRegisterOptions,
  Names,
  ResolvedRegisterOptions,
  UnregisterOptions,
} from "../types.ts";
import { NameUpdates } from "./name-updates.ts";
import { toPrefix, toWatched } from "./selectors.ts";
import { encodeMeta } from "./table-capacity.ts";
import { WaitingRegistrations } from "./waiting-registrations.ts";

/** The public `Names` of one scope. It validates arguments, sends requests to the state machine, and awaits the answers. */
export class ScopeNames implements Names {
  static {
    printAs(ScopeNames, "Names", (names) => ({ scope: names.#scope }));
  }

  readonly #core: NodeCore;
  readonly #scope: string;
  readonly #reader: NameReader;
  /** The open watches, which receive the state machine's name events. */
  readonly streams: EventStreams<NameEvent>;
  readonly #waiting: WaitingRegistrations;
  readonly #updates: NameUpdates;

  constructor(core: NodeCore, scope: string, reader: NameReader, onInterest: (watched: boolean) => void) {
    this.#core = core;
    this.#scope = scope;
    this.#reader = reader;
    this.streams = new EventStreams<NameEvent>({
      copy: copyNameEvent,
      quota: core.watchQuota,
      snapshot: (kind, name, prefix) => ({ kind, registrations: this.#registrations(name, prefix) }),
      *resyncInSteps(prefix) {
        return { kind: "resync", registrations: yield* reader.listInSteps(prefix) };
      },
      onInterest,
    });
    this.#waiting = new WaitingRegistrations(core, reader, this.streams);
    this.#updates = new NameUpdates(core, scope, reader);
  }

  of<Handle>(definition: unknown): Handle {
    return namesHandle(this.#core, this.#scope, this, this.#transfer.bind(this), definition) as Handle;
  }

  register(name: string, pid: PidLike, options?: NameRegisterOptions): Promise<Registration> {
    if (options?.wait === undefined || options.wait === false)
      return this.#register("register", name, pid, options);
    return this.#run("register", name, options, (wait) => this.#registerWhenFree(name, pid, options, wait));
  }

  reregister(name: string, pid: PidLike, options?: ResolvedRegisterOptions): Promise<Registration> {
    return this.#register("reregister", name, pid, options);
  }

  async update(
    name: string,
    change: (meta: unknown) => unknown,
    options?: WaitingOptions,
  ): Promise<Registration> {
    const { limits } = this.#core;
    this.#core.checkOpen();
    checkText(name, "name");
    checkChange(change);
    const wait = toWaitOptions("update", checkOptions(options, "update"), limits.registerMs, name);
    this.#waiting.endPause(name);
    return await this.#updates.run(name, change, wait);
  }

  transfer(name: string, target: PidLike, options?: WaitingOptions): Promise<Registration> {
    return this.#transfer(name, target, options);
  }

  #transfer(
    name: string,
    target: PidLike,
    options?: WaitingOptions,
    definition?: string,
  ): Promise<Registration> {
    const { requests, self } = this.#core;
    const scope = this.#scope;
    const begin = (wait: WaitOptions) => {
      const to = toPid(target, "to");
      if (nodeOfPid(to) === self) this.#core.checkAcceptsWork();
      this.#waiting.endPause(name);
      return (
        requests.rejectIfFull(wait) ??
        requests.submit(wait, (request) => ({ kind: "transfer", request, scope, name, to, definition }))
      );
    };
    return this.#run("transfer", name, options, begin, expectRegistration);
  }

  unregister(name: string, options?: UnregisterOptions): Promise<boolean> {
    const { requests } = this.#core;
    const scope = this.#scope;
    const begin = (wait: WaitOptions) => {
      const pid = options?.pid === undefined ? undefined : toPid(options.pid);
      this.#waiting.endPause(name);
      this.#updates.writeOwn(name, pid);
      this.#waiting.turns.recordRelease(name);
      return (
        requests.rejectIfFull(wait) ??
        requests.submit(wait, (request) => ({
          kind: "unregister",
          request,
          scope,
          name,
          pid,
          isEviction: isEviction(options),
        }))
      );
    };
    return this.#run("unregister", name, options, begin, expectFlag);
  }

  whereis<Meta>(name: string): Registration<Meta> | undefined {
    this.#core.checkOpen();
    const found = typeof name === "string" ? this.#reader.whereis(name) : undefined;
    // A name with a holder is valid, so validate only on a miss.
    if (found === undefined) checkText(name, "name");
    return found as Registration<Meta> | undefined;
  }

  waitFor<Meta>(name: string, options?: WaitingOptions): Promise<Registration<Meta>> {
    return this.#run("waitFor", name, options, (wait) => {
      wait.signal?.throwIfAborted();
      return (
        this.#reader.whereis(name) ??
        this.#core.requests.rejectIfFull() ??
        this.streams.add(name, () => new NameWait(this.#core, this.streams, this.#scope, name, wait)).promise
      );
    }) as Promise<Registration<Meta>>;
  }

  list<Meta>(selector?: Selector): IterableIterator<Registration<Meta>> {
    this.#core.checkOpen();
    return this.#reader.list(toPrefix(selector, "list")) as IterableIterator<Registration<Meta>>;
  }

  count(options?: CountOptions): number {
    this.#core.checkOpen();
    const { node, prefix } = checkOptions(options, "names.count") ?? {};
    if (node !== undefined) checkNodeId(node);
    if (prefix === undefined) return this.#reader.count(node);
    return this.#reader.count(node, toPrefix({ prefix }, "list"));
  }

  namesOf(pid: PidLike): readonly string[] {
    this.#core.checkOpen();
    return [...this.#reader.namesOf(toPid(pid))];
  }

  watch<Meta>(name?: string | Selector, options?: WatchOptions): WatchIterator<NameEvent<Meta>> {
    this.#core.checkOpen();
    const signal = checkSignal(checkOptions(options, "watch")?.signal);
    const watch = this.streams.open(toWatched(name, "name"), signal, !isInternal(options) && "names.watch");
    return watch as WatchIterator<NameEvent<Meta>>;
  }

  /** Does the steps of `runWaiting` itself, because its closures slow down this hot path. */
  async #register(
    method: "register" | "reregister",
    name: string,
    pid: PidLike,
    options: ResolvedRegisterOptions | undefined,
  ): Promise<Registration> {
    const { failures, limits } = this.#core;
    const site = failures.capture();
    try {
      this.#core.checkOpen();
      const wait = toWaitOptions(method, checkOptions(options, method), limits.registerMs, name);
      return expectRegistration(await this.#claim(checkText(name, "name"), pid, options, wait));
    } catch (error) {
      throw failures.explain(error, site, options);
    }
  }

  /** One attempt to register. */
  #claim(
    name: string,
    target: PidLike,
    options: ResolvedRegisterOptions | undefined,
    wait: WaitOptions,
    encoded?: Value,
    keepsMeta = false,
  ) {
    const { clock, machine, machineDriver, requests, resolvers } = this.#core;
    const pid = toPid(target);
    if (isPidOnNode(pid, this.#core.self)) this.#core.checkAcceptsWork(pid);
    this.#waiting.endPause(name);
    const refusal = requests.rejectIfFull(wait);
    if (refusal !== undefined) return refusal;
    const meta = encoded ?? encodeMeta(this.#core, options?.meta);
    const resolve = this.#checkResolver(options, pid, wait);
    const resolver = resolve === undefined ? 0 : resolvers.add(resolve);
    const scope = this.#scope;
    const takeover = wait.operation === "reregister";
    // Takeovers are ordered by their calls, and this one may have to queue.
    const now = takeover ? clock.now() : undefined;
    const called = now && { stamp: machine.stamp(now), atMs: now.monotonicMs };
    if (!keepsMeta) this.#updates.writeOwn(name, takeover ? undefined : pid);
    const answer = requests.submit(wait, (request) => ({
      kind: "register",
      request,
      scope,
      name,
      pid,
      meta,
      takeover,
      called,
      keepsMeta,
      resolver,
    }));
    // If the machine still refers to this resolver, the default resolver is used instead.
    if (resolver !== 0) answer.catch(() => machineDriver.whenIdle(() => resolvers.forget(resolver)));
    return answer;
  }

  #registerWhenFree(
    name: string,
    target: PidLike,
    options: NameRegisterOptions,
    wait: WaitOptions,
  ): Promise<Registration> {
    if (options.wait !== true) throw new InvalidArgumentError("wait", options.wait, "true or false");
    const refusal = this.#core.requests.rejectIfFull(wait);
    if (refusal !== undefined) return refusal;
    const meta = encodeMeta(this.#core, options.meta);
    const pid = toPid(target);
    const resolve = this.#checkResolver(options, pid, wait);
    const waiting = this.#waiting.run(name, pid, meta, wait, (step, keepsMeta) =>
      this.#claim(name, pid, options, step, meta, keepsMeta).then(expectRegistration),
    );
    return resolve === undefined
      ? waiting
      : this.#core.resolvers.whileWaiting(this.#scope, name, pid, waiting);
  }

  #checkResolver(
    options: ResolvedRegisterOptions | undefined,
    pid: Pid,
    wait: WaitOptions,
  ): Resolver | undefined {
    const resolve = options?.resolve;
    if (resolve === undefined) return undefined;
    checkFunction(resolve, "resolve", "a resolver: a function that takes a clash and returns a verdict");
    // A resolver function cannot be sent to the remote node that would have to run it.
    if (nodeOfPid(pid) !== this.#core.self)
      throw new NotLocalError(pid, `${formatOperation(wait)} with a resolver`);
    return resolve;
  }

  #run<A, T = A>(
    method: Method,
    name: string,
    options: WaitingOptions | undefined,
    begin: (wait: WaitOptions) => A | Promise<A>,
    finish?: (answer: A) => T,
  ): Promise<T> {
    const checked = (wait: WaitOptions) => {
      checkText(name, "name");
      return begin(wait);
    };
    return runWaiting(this.#core, { method, options, subject: name }, checked, finish);
  }

  #registrations(name: string | undefined, prefix: string): readonly Registration[] {
    if (name === undefined) return [...this.#reader.list(prefix)];
    const registration = this.#reader.whereis(name);
    return registration === undefined ? [] : [registration];
  }
}

/** Waits until a name has a holder. */
class NameWait extends Wait<Registration> implements Watcher<NameEvent> {
  readonly #core: NodeCore;
  readonly #streams: EventStreams<NameEvent>;
  readonly #scope: string;
  readonly #name: string;

  constructor(
    core: NodeCore,
    streams: EventStreams<NameEvent>,
    scope: string,
    name: string,
    wait: WaitOptions,
  ) {
    super(core.waits, wait);
    this.chargeBytes(memoryOfRequest(name));
    this.#core = core;
    this.#scope = scope;
    this.#streams = streams;
    this.#name = name;
    core.counts.awaitingNames += 1;
  }

  protected override timeoutError(operation: string, timeoutMs: number): TimeoutError {
    return new TimeoutError(operation, timeoutMs, [], missingNameHint(this.#core, this.#name, this.#scope));
  }

  push(event: NameEvent): void {
    if (event.kind === "registered" || event.kind === "updated")
      this.resolve(copyWithMeta(event.registration));
  }

  /** Does nothing: when the node stops, it rejects this wait together with all other waits. */
  end(): void {}

  protected override onSettled(): void {
    this.#core.counts.awaitingNames -= 1;
    this.#streams.remove(this, this.#name);
  }
}
