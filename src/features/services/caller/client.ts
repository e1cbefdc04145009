import { messageOf } from "../../../kernel/errors.ts";
import type { Random } from "../../../kernel/random.ts";
import { type Operation, UNKNOWN_NAME } from "../../../kernel/telemetry.ts";
import type { Value } from "../../../kernel/value.ts";
import { DEFAULT_SCOPE } from "../../../machine/scope-set.ts";
import type { NodeParts } from "../../../node/parts.ts";
import type { CallSite } from "../../../runtime/failures.ts";
import { callerCodeOf } from "../../../runtime/metrics.ts";
import { currentOnStopContext } from "../../../runtime/on-stop-context.ts";
import { completeOutcome, markNotStarted, setOutcome } from "../../../runtime/outcome.ts";
import type { Span } from "../../../runtime/tracer.ts";
import {
  AWAITED,
  decodeRequest,
  encodeRequest,
  groupOf,
  type InstanceMeta,
  instanceMetaOf,
  METHOD_KINDS,
  type MethodKind,
  ONE_WAY,
} from "../protocol.ts";
import type { RemoteInstance } from "./remote-instance.ts";
import { ServiceRouter } from "./router.ts";
import { type CallSettings, ServiceCall, WrongKindError } from "./service-call.ts";
import { StreamReader } from "./stream-reader.ts";

/** One use of a method. */
export interface Invocation {
  readonly service: string;
  readonly method: string;
  /** The method's table in the caller's definition. Undefined if the caller has none, or it lacks the method. */
  readonly kind: MethodKind | undefined;
  readonly args: readonly unknown[];
  readonly key: string | undefined;
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  /** Called when `signal` is no longer needed, possibly more than once. */
  readonly onEnded?: (() => void) | undefined;
}

/** A call that has been counted and has a span. */
interface Begun {
  readonly args: readonly unknown[];
  readonly span: Span | undefined;
}

/** Makes one node's calls to services, and counts and traces them. */
export class ServiceClient {
  /** One-way messages that no instance has accepted yet. */
  unsent = 0;
  readonly #parts: NodeParts;
  readonly #routers = new Map<string, ServiceRouter>();
  #random: Random | undefined;
  #serial = 0;

  constructor(parts: NodeParts) {
    this.#parts = parts;
  }

  get openCalls(): number {
    return [...this.#routers.values()].reduce((sum, router) => sum + router.openCalls, 0);
  }

  /**
   * Calls a method that is not a stream.
   *
   * @param onStream takes over if the method turns out to be a stream. The call then rejects, but does not count as failed
   */
  async call(invocation: Invocation, onStream?: (begun: Begun) => void): Promise<unknown> {
    const site = this.#parts.core.failures.capture();
    const span = this.#count(invocation);
    let request: Value | undefined;
    try {
      request = this.#encode(invocation, AWAITED);
      const answer = await this.#begin(invocation, settingsOf(invocation, undefined), request, span);
      span?.end();
      invocation.onEnded?.();
      return answer;
    } catch (error) {
      if (onStream === undefined || request === undefined || !(error instanceof WrongKindError))
        throw this.#onError(error, invocation, site, span);
      onStream({ args: decodeRequest(request.get()).args, span });
      throw error;
    }
  }

  /** @throws InvalidArgumentError, LimitExceededError if the arguments cannot be sent */
  send(invocation: Invocation): void {
    const { core, log } = this.#parts;
    const request = this.#encode(invocation, ONE_WAY);
    const span = core.tracer?.start(this.#describe(invocation, "send"));
    const deliver = async (): Promise<void> => {
      this.unsent += 1;
      try {
        await this.#begin(invocation, oneWaySettingsOf(invocation), request, span);
        span?.end();
      } catch (error) {
        core.counts.messages.undelivered += 1;
        const details = { service: invocation.service, method: invocation.method, error: messageOf(error) };
        log.warn(details, "A one-way message to a service was not accepted, and may be lost.", span);
        span?.fail(error, callerCodeOf(error));
      } finally {
        this.unsent -= 1;
      }
    };
    void deliver();
  }

  /** Sends a one-way message for a node that is about to leave. Resolves when an instance has started the method. */
  async sendAndWait(invocation: Invocation): Promise<void> {
    await this.#begin(invocation, oneWaySettingsOf(invocation), this.#encode(invocation, ONE_WAY), undefined);
  }

  /** @param takeOver resolves with a call that has turned out to be this stream */
  stream(invocation: Invocation, takeOver?: () => Promise<Begun>): StreamReader {
    const { core, deadlines } = this.#parts;
    const id = ++this.#serial;
    const site = core.failures.capture();
    // The arguments are copied now, but only the loop may throw.
    const encode = async (args: readonly unknown[]): Promise<Value> =>
      this.#encode({ ...invocation, args }, id);
    const request = takeOver === undefined ? encode(invocation.args) : undefined;
    request?.catch(() => undefined);
    let span: Span | undefined;
    let isCounted = false;
    return new StreamReader({
      ...{ id, deadlines, signal: invocation.signal },
      open: async (signal) => {
        const begun = takeOver && (await takeOver());
        span = begun === undefined ? this.#count(invocation) : begun.span;
        isCounted = true;
        const encoded = await (request ?? encode(begun?.args ?? []));
        return (await this.#begin(
          invocation,
          { ...settingsOf(invocation, id), signal },
          encoded,
          span,
        )) as RemoteInstance;
      },
      onError: (error) => (isCounted ? this.#onError(error, invocation, site, span) : error),
      onClosed: () => {
        span?.end();
        invocation.onEnded?.();
      },
    });
  }

  /** Calls a method of unknown kind. The result is a promise for a call or read, and an async iterable for a stream. */
  callOrStream(invocation: Invocation): Promise<unknown> {
    let begun: Begun | undefined;
    let reader: StreamReader | undefined;
    const answer = this.call(invocation, (asStream) => {
      begun = asStream;
      // The loop may begin later.
      answer.catch(() => undefined);
    });
    const takeOver = async (): Promise<Begun> => {
      await answer.catch((error: unknown) => {
        if (begun === undefined) throw error;
      });
      if (begun === undefined) throw setOutcome(new WrongKindError(settingsOf(invocation, 0)), "unknown");
      return begun;
    };
    (answer as Partial<AsyncIterable<unknown>>)[Symbol.asyncIterator] = () => {
      answer.catch(() => undefined);
      reader ??= this.stream(invocation, takeOver);
      return reader;
    };
    return answer;
  }

  #encode(invocation: Invocation, mode: number): Value {
    const { args, method } = invocation;
    return encodeRequest(method, mode, args, this.#parts.core.message, nameOf(invocation));
  }

  #begin(
    invocation: Invocation,
    settings: CallSettings,
    request: Value,
    span: Span | undefined,
  ): Promise<unknown> {
    const { core } = this.#parts;
    try {
      core.checkOpen();
    } catch (error) {
      throw markNotStarted(error);
    }
    settings.signal?.throwIfAborted();
    const caller = { from: undefined, chain: undefined, span: span?.context, onStop: currentOnStopContext() };
    const call = new ServiceCall(
      this.#routerOf(invocation.service),
      ++this.#serial,
      settings,
      request,
      caller,
    );
    const isNamed = invocation.kind !== undefined || call.route.endpoints.length > 0;
    if (span === undefined || isNamed) return call.promise;
    const kind = settings.isOneWay === true ? "send" : "call";
    // An instance that has the method may have started in the meantime.
    return call.promise.finally(() => span.rename(this.#describe(invocation, kind)));
  }

  #routerOf(service: string): ServiceRouter {
    let router = this.#routers.get(service);
    if (router === undefined) {
      this.#random ??= this.#parts.core.random.fork("services");
      router = new ServiceRouter(this.#parts, service, this.#random, () => this.#routers.delete(service));
      this.#routers.set(service, router);
    }
    return router;
  }

  #count(invocation: Invocation): Span | undefined {
    const { outgoing, tracer } = this.#parts.core;
    outgoing.service.began();
    return tracer?.start(this.#describe(invocation, "call"));
  }

  /** Backends make a time series of each span name, and a client can make up any name. So unknown names are replaced. */
  #describe({ key, kind: methodKind, method, service }: Invocation, kind: Operation["kind"]): Operation {
    const operation = { kind, service, method, key };
    if (methodKind !== undefined) return operation;
    const members = this.#parts.core.machine.groups(DEFAULT_SCOPE)?.memberList(groupOf(service)).all ?? [];
    const hasMethod = (meta: InstanceMeta | undefined): boolean =>
      METHOD_KINDS.some((of) => meta?.[of].includes(method));
    if (members.some((member) => hasMethod(instanceMetaOf(member)))) return operation;
    const requested = { type: service, method };
    return {
      ...operation,
      service: members.some(instanceMetaOf) ? service : UNKNOWN_NAME,
      method: UNKNOWN_NAME,
      requested,
    };
  }

  #onError(
    error: unknown,
    invocation: Invocation,
    site: CallSite | undefined,
    span: Span | undefined,
  ): unknown {
    const { failures, outgoing } = this.#parts.core;
    outgoing.service.failed(error);
    invocation.onEnded?.();
    failures.explain(completeOutcome(error, invocation.signal), site, invocation, nameOf(invocation), span);
    span?.fail(error, callerCodeOf(error));
    return error;
  }
}

function nameOf({ method, service }: Invocation): string {
  return `${service}.${method}()`;
}

function oneWaySettingsOf(invocation: Invocation): CallSettings {
  return { ...settingsOf(invocation, undefined), mayRepeat: false, isOneWay: true };
}

function settingsOf(invocation: Invocation, stream: number | undefined): CallSettings {
  const { key, kind, method, signal, timeoutMs } = invocation;
  return { name: nameOf(invocation), method, key, timeoutMs, signal, mayRepeat: kind !== "calls", stream };
}
