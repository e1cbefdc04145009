import { quote } from "../../../kernel/errors/quote.ts";
import type { HandleTarget } from "../../../kernel/method-proxy.ts";
import { uncapTimeout } from "../../../kernel/time/clock.ts";
import type { WaitOptions } from "../../../runtime/waiting/waits.ts";
import { hasDefinition, kindOf } from "../define.ts";
import type { AnyServiceType, ServiceContext } from "../types.ts";
import type { ServiceClient } from "./client.ts";
import type { Invocation } from "./service-call.ts";

interface HandleSettings extends Pick<Invocation, "service" | "key" | "meta" | "parent"> {
  readonly type: AnyServiceType;
  readonly wait: WaitOptions;
  /** The method whose remaining time the calls inherit, if any. */
  readonly timeoutFrom: ServiceContext | undefined;
}

/** Makes the calls of one service handle. A program that passes `meta` creates one for each request. */
export class ServiceTarget implements HandleTarget {
  /** True if a method that was still running has made this handle. It must not carry that caller's `meta` into a later call. */
  readonly #endsWithParent: boolean;

  constructor(
    private readonly client: ServiceClient,
    private readonly drainCheck: () => Invocation["isNeededInDrain"],
    private readonly settings: HandleSettings,
  ) {
    this.#endsWithParent = settings.parent?.hasEnded === false;
  }

  get hasDefinition(): boolean {
    return hasDefinition(this.settings.type);
  }

  defines(method: string): boolean {
    return kindOf(this.settings.type, method) !== undefined;
  }

  call(method: string, args: readonly unknown[]): unknown {
    const { key, meta, parent, service, timeoutFrom, type, wait } = this.settings;
    const kind = kindOf(type, method);
    const leftMs = timeoutFrom?.remainingMs() ?? Number.POSITIVE_INFINITY;
    const timeoutMs = Number.isFinite(leftMs) ? uncapTimeout(Math.max(1, leftMs)) : wait.timeoutMs;
    const isNeededInDrain = parent === undefined ? this.drainCheck() : () => true;
    const { signal } = wait;
    const fields = { service, method, kind, args, key, timeoutMs, signal, isNeededInDrain, parent, meta };
    const invocation = this.#endsWithParent && parent?.hasEnded ? { ...fields, isOutdated: true } : fields;
    if (kind === undefined) return this.client.callOrStream(invocation);
    return kind === "streams" ? this.client.stream(invocation) : this.client.call(invocation);
  }

  address(): object {
    const { key, service } = this.settings;
    return key === undefined ? { service } : { service, key };
  }

  describe(): string {
    const { key, service } = this.settings;
    return key === undefined ? service : `${service}(${quote(key)})`;
  }
}
