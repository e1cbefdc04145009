import { createHash } from "node:crypto";
import { type AnyObjectType, CallFailedError, RollcallError } from "../../../index.ts";
import { CHECKED } from "../../../kernel/checked.ts";
import { monotonicNow } from "../../../kernel/clock.ts";
import { InvalidArgumentError } from "../../../kernel/errors.ts";
import { Value } from "../../../kernel/value.ts";
import { type FeedParts, type FeedSubscription, subscribeShared } from "../feed.ts";
import { isPlainObject } from "../json.ts";
import { errorReply, isForClient, okReply, type Reply } from "../reply.ts";
import { type LiveSubscriber, LiveValue } from "./live-value.ts";

/** With the refresh that follows, which takes at most 2 s between nearby nodes, a call is answered within the client's 10 s. */
const CALL_MS = 7_500;
const MAX_ID_LENGTH = 128;
const ARGS_LIMIT = { name: "args", bytes: 65_536 } as const;

/** The object, read and calls that one join gives access to. */
interface LiveTarget {
  readonly type: AnyObjectType;
  readonly key: string;
  readonly read: string;
  readonly args: readonly unknown[];
  readonly calls: readonly string[];
}

export interface LiveSubscription extends FeedSubscription {
  /** Handles the event `call`. Calls run one at a time, in order. Never rejects. @param waitedMs since it arrived */
  call(payload: unknown, user: { readonly id: string }, waitedMs?: number): Promise<Reply>;
}

interface Call {
  readonly name: string;
  readonly input: unknown;
  readonly id: string | undefined;
  readonly ageMs: number | undefined;
}

/** @throws InvalidArgumentError unless the read exists and all calls validate their input */
export function checkLiveRoute(type: AnyObjectType, read: string, calls: readonly string[]): void {
  const definition = (type as Partial<AnyObjectType> | undefined)?.definition;
  if (definition === undefined) throw new InvalidArgumentError("type", type, "what defineObject() returned");
  const reads = Object.keys(definition.reads ?? {});
  if (typeof read !== "string" || ("state" in definition && !reads.includes(read)))
    throw new InvalidArgumentError(
      "read",
      read,
      `one of the type's reads (${reads.join(", ") || "it has none"})`,
    );
  if (!Array.isArray(calls)) throw new InvalidArgumentError("calls", calls, "an array of the names of calls");
  for (const name of calls)
    if (definition.calls[name]?.[CHECKED] !== true)
      throw new InvalidArgumentError(
        "calls",
        name,
        "a call that is wrapped in checked(), because browsers can send any input",
      );
}

/** The live objects that clients of this node have joined. */
export class LiveObjects {
  readonly #parts: FeedParts;
  readonly #outboundBytes: number;
  readonly #values = new Map<string, LiveValue>();

  constructor(parts: FeedParts & { readonly limits: { readonly outboundBytes: number } }) {
    this.#parts = parts;
    this.#outboundBytes = parts.limits.outboundBytes;
  }

  get size(): number {
    return this.#values.size;
  }

  /** @throws what `node.watch` throws */
  subscribe(target: LiveTarget, subscriber: LiveSubscriber): LiveSubscription {
    const { args, key, read, type } = target;
    // Not JSON, which would make some different arguments equal, and show one user's value to another.
    const name = Buffer.from(Value.encode([type.name, key, read, args], ARGS_LIMIT, "args").bytes).toString(
      "latin1",
    );
    const known = this.#values.get(name);
    const value = known === undefined || known.isRefused ? this.#watch(target) : known;
    let hasLeft = false;
    // One call at a time. A call that is lost or sent back would otherwise be repeated behind later ones.
    let lastCall: Promise<unknown> = Promise.resolve();
    return {
      ...subscribeShared(this.#values, name, value, {
        ready: undefined,
        start: () => value.add(subscriber),
        leave: () => {
          hasLeft = true;
          value.remove(subscriber);
        },
        close: () => value.close(),
      }),
      call: (payload, user, waitedMs = 0) => {
        const call = parseCall(payload, target.calls);
        if (call instanceof Error) return Promise.resolve(errorReply(call, "none"));
        const arrivedAtMs = monotonicNow(this.#parts.clock) - waitedMs;
        const result = lastCall.then(() =>
          hasLeft ? notSent(call) : this.#call(target, call, user, arrivedAtMs),
        );
        lastCall = result;
        return result.then(async (reply) => {
          if (!hasLeft) await value.refresh();
          return reply;
        });
      },
    };
  }

  #watch({ args, key, read, type }: LiveTarget): LiveValue {
    const { logger, node } = this.#parts;
    const watch = node.watch(type, key, read as never, { args: args as never });
    return new LiveValue(watch, this.#outboundBytes, (error) =>
      logger.error(
        { object: type.name, key, read, error },
        "A live value cannot be sent. Clients see it as stale.",
      ),
    );
  }

  async #call(
    { key, type }: LiveTarget,
    call: Call,
    user: { readonly id: string },
    arrivedAtMs: number,
  ): Promise<Reply> {
    const { clock, logger, node } = this.#parts;
    const { input, name } = call;
    // The time behind earlier calls counts. With too low an age, a repeat that the object has forgotten would run again.
    const waitedMs = Math.floor(monotonicNow(clock) - arrivedAtMs);
    if (waitedMs >= CALL_MS) return notSent(call);
    const ageMs = call.ageMs === undefined ? undefined : call.ageMs + waitedMs;
    // With the user's id in it, a client cannot get the remembered answer of another user's call.
    const id =
      call.id &&
      createHash("sha256")
        .update(JSON.stringify([user.id, call.id]))
        .digest("base64url")
        .slice(0, 22);
    let hasRun = false;
    try {
      const object = node.object(type, key, { id, ageMs, timeoutMs: CALL_MS - waitedMs });
      const result = await (object as Record<string, (...args: unknown[]) => Promise<unknown>>)[name]?.(
        input,
        user,
      );
      hasRun = true;
      return okReply(result);
    } catch (error) {
      // Only what the object itself threw can be meant for the client.
      const thrown = error instanceof CallFailedError && error.outcome !== "none" ? error.cause : undefined;
      const shown = isForClient(thrown) ? thrown : undefined;
      if (shown === undefined)
        logger.warn({ object: type.name, key, call: name, error }, "A client's call to an object failed.");
      const isKnown = !hasRun && ageMs === undefined && error instanceof RollcallError;
      return errorReply(shown, isKnown ? (error.outcome ?? "none") : "unknown");
    }
  }
}

function notSent({ ageMs }: Call): Reply {
  return errorReply(undefined, ageMs === undefined ? "none" : "unknown");
}

function parseCall(payload: unknown, calls: readonly string[]): Call | InvalidArgumentError {
  const { ageMs, id, input, name } = isPlainObject(payload) ? payload : ({} as Record<string, unknown>);
  if (typeof name !== "string" || !calls.includes(name))
    return new InvalidArgumentError(
      "name",
      name,
      `one of the allowed calls (${calls.join(", ") || "there are none"})`,
    );
  if (id !== undefined && !(typeof id === "string" && id !== "" && id.length <= MAX_ID_LENGTH))
    return new InvalidArgumentError("id", id, `a string of 1 to ${MAX_ID_LENGTH} characters`);
  if (
    ageMs !== undefined &&
    !(id !== undefined && typeof ageMs === "number" && Number.isFinite(ageMs) && ageMs >= 0)
  )
    return new InvalidArgumentError("ageMs", ageMs, "milliseconds from 0, in a call that has an id");
  return { name, input, id, ageMs };
}
