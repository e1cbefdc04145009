import type { Process } from "../../index.ts";
import type { Cancel } from "../../kernel/clock.ts";
import { InvalidArgumentError } from "../../kernel/errors.ts";
import { quote } from "../../kernel/quote.ts";
import { realClock } from "../../kernel/real-clock.ts";
import { isThenable, syncResult } from "../../kernel/user-code.ts";
import type {
  AcceptedEvent,
  AnyContext,
  ChannelDefinition,
  Definition,
  LiveDefinition,
} from "./definitions.ts";
import type { FeedSubscription } from "./feed.ts";
import { isPlainObject, toJson } from "./json.ts";
import type { LiveSubscription } from "./live/live-objects.ts";
import type { ClientMessage, Frame, Ref } from "./messages.ts";
import { errorReply, isForClient, isRefusal, okReply, type Reply } from "./reply.ts";
import type { Match } from "./routes.ts";
import { andThen, validate } from "./schema.ts";
import type { Services } from "./services.ts";
import type { SessionInput } from "./session.ts";
import { withinConnectMs } from "./system.ts";
import { TaskQueue } from "./task-queue.ts";
import type { User, Visit } from "./types.ts";
import { checkFrameSize, encodePush, framePrefix } from "./wire.ts";

/** A connection, as its channels see it. */
export interface ChannelOwner {
  readonly user: User;
  /** True if the user has expired or was disconnected. No further handler may start. */
  isRevoked(): boolean;
  readonly isCongested: boolean;
  send(frame: Frame): void;
  report(input: SessionInput): void;
  /** Changes the number of unanswered events. */
  countEvents(change: number): void;
}

const NOT_STARTED = errorReply(undefined, "none");
const FAILED = errorReply(undefined, "unknown");

/** One client's join of one topic. It runs `join`, subscribes to the topic's feeds, and then runs the client's events in order. */
export class Channel {
  readonly #services: Services;
  readonly #owner: ChannelOwner;
  readonly #definition: Definition;
  readonly #topic: string;
  readonly #key: string;
  readonly #joinRef: Ref;
  readonly #params: Record<string, unknown>;
  /** `ending`: no new events are accepted, and the unanswered ones have `closeMs` to finish. */
  #phase: "joining" | "joined" | "ending" | "ended" = "joining";
  #unanswered = 0;
  #hasCrashed = false;
  #isRefused = false;
  // The remaining fields are created on demand, to keep idle clients small.
  #prefix: string | undefined;
  #tasks: TaskQueue | undefined;
  #stopping: AbortController | undefined;
  /** Pushes during the join, which a refused client must not see. */
  #heldFrames: string[] | undefined;
  /** Events that arrived before the join reply. */
  #heldEvents: ClientMessage[] | undefined;
  #feed: FeedSubscription | LiveSubscription | undefined;
  #presenceFeed: FeedSubscription | undefined;
  /** Holds the presence. */
  #process: Process | undefined;
  /** The metadata of a `track` during `join`. */
  #meta: object | undefined;
  #cancelTimer: Cancel | undefined;

  constructor(services: Services, owner: ChannelOwner, match: Match<Definition>, join: ClientMessage) {
    this.#services = services;
    this.#owner = owner;
    this.#definition = match.route;
    this.#topic = join.topic;
    this.#key = match.key;
    this.#joinRef = join.joinRef;
    this.#params = isPlainObject(join.payload) ? join.payload : {};
  }

  start(): void {
    const definition = this.#definition;
    try {
      const result =
        definition.kind === "live"
          ? definition.join(this.#visit())
          : definition.join(this.#context(definition));
      const verdict = isThenable(result)
        ? withinConnectMs("join", this.#services.limits.connectMs, result)
        : result;
      andThen(verdict, (isAllowed) => this.#decide(isAllowed))?.catch((error: unknown) => this.#crash(error));
    } catch (error) {
      this.#crash(error);
    }
  }

  handle(message: ClientMessage): void {
    const { weight = 1 } = message;
    this.#unanswered += weight;
    this.#owner.countEvents(weight);
    if (this.#phase === "joining") {
      this.#heldEvents ??= [];
      this.#heldEvents.push(message);
    } else if (this.#phase === "joined") this.#dispatch(message);
    else this.#reply(message, NOT_STARTED);
  }

  /** Stops sending to the client, and ends the channel once its events are answered, or after `closeMs`. */
  stop(): void {
    if (this.#phase === "ending" || this.#phase === "ended") return;
    if (this.#phase === "joining" || this.#unanswered === 0) {
      this.#end();
      return;
    }
    this.#phase = "ending";
    this.#cancelTimer = realClock.after(this.#services.limits.closeMs, () => this.#end());
    this.#release();
  }

  /** Makes the client join again, so that `join` sees the renewed user. */
  reauthorize(): void {
    this.#hasCrashed = true;
    this.stop();
  }

  get isCongested(): boolean {
    return this.#owner.isCongested;
  }

  /** Sends an event with this join's `join_ref`. */
  push(event: string, json: string): void {
    this.#prefix ??= framePrefix(this.#joinRef, null, this.#topic);
    const frame = encodePush(this.#prefix, event, json);
    if (this.#phase === "joined") this.#owner.send(frame);
    else if (this.#phase === "joining") {
      this.#heldFrames ??= [];
      this.#heldFrames.push(frame);
    }
  }

  /** Ends the channel because `join` or a live object's read refused the client. */
  refuse(): void {
    if (this.#phase === "ending" || this.#phase === "ended") return;
    this.#services.counts.refused.join += 1;
    if (this.#phase === "joining") {
      this.#end("refused");
      return;
    }
    // A call may have ended its caller's own access. Its reply goes first, because clients give up their calls at `refused`.
    if (this.#unanswered > 0) this.push("stale", "{}");
    this.#isRefused = true;
    this.stop();
  }

  #decide(verdict: unknown): Promise<void> | void {
    if (this.#phase !== "joining") return;
    if (verdict !== true || this.#owner.isRevoked()) {
      if (typeof verdict !== "boolean")
        this.#services.logger.warn(
          { topic: this.#topic },
          "join must return true or false. The client was refused.",
        );
      return this.refuse();
    }
    const definition = this.#definition;
    // An object's key cannot be empty.
    if (definition.kind === "live" && (definition.fixedKey ?? this.#key) === "") return this.refuse();
    const feed = definition.kind === "live" ? this.#watch(definition) : this.#subscribe(definition);
    this.#feed = feed;
    // Subscribing can end the channel.
    if (this.#phase !== "joining") return feed.leave();
    if (definition.kind === "channel" && definition.presence) this.#trackPresence();
    return andThen(feed.ready, () => this.#admit());
  }

  #subscribe({ history }: ChannelDefinition): FeedSubscription {
    if (!history) return this.#services.topics.subscribe(this.#topic, this.#owner);
    return this.#services.history().subscribe(this.#topic, this.#params["since"], this);
  }

  #watch({ args: argsOf, calls, fixedKey, read, type }: LiveDefinition): LiveSubscription {
    const args = argsOf === undefined ? [] : syncResult("args", argsOf(this.#visit()));
    if (!Array.isArray(args)) throw new InvalidArgumentError("args()", args, "an array");
    return this.#services.liveObjects.subscribe(
      { type, key: fixedKey ?? this.#key, read, args, calls },
      this,
    );
  }

  #trackPresence(): void {
    const { node, presence, presenceFeeds } = this.#services;
    this.#process = node.spawn();
    void this.#process.exited.then((reason) => {
      // When the node stops, the server closes all connections.
      if (this.#process !== undefined && reason.kind !== "shutdown")
        this.#crash(new Error(`The process of a presence exited (${reason.kind}).`));
    });
    presence.track(this.#process, this.#topic, this.#owner.user.id, this.#meta ?? {});
    this.#meta = undefined;
    this.#presenceFeed = presenceFeeds.subscribe(this.#topic, {
      state: (json) => {
        try {
          this.#checkedPush("presence_state", json);
        } catch (error) {
          this.#crash(error);
        }
      },
      diff: (frame) => this.#owner.send(frame),
    });
  }

  #checkedPush(event: string, json: string): void {
    const message = { kind: "push", joinRef: this.#joinRef, topic: this.#topic, event, json } as const;
    checkFrameSize(message, this.#services.limits.outboundBytes);
    this.push(event, json);
  }

  #admit(): void {
    if (this.#phase !== "joining") return;
    const frames = this.#heldFrames ?? [];
    const events = this.#heldEvents ?? [];
    this.#heldFrames = undefined;
    this.#heldEvents = undefined;
    this.#phase = "joined";
    this.#owner.report({ kind: "admitted", topic: this.#topic });
    for (const frame of frames) this.#owner.send(frame);
    this.#feed?.start();
    this.#presenceFeed?.start();
    for (const event of events) {
      if (this.#phase === "joined") this.#dispatch(event);
      else this.#reply(event, NOT_STARTED);
    }
  }

  #dispatch(message: ClientMessage): void {
    const { event, payload } = message;
    const definition = this.#definition;
    const feed = this.#feed;
    if (definition.kind === "channel") {
      this.#tasks ??= new TaskQueue();
      this.#tasks.add(() =>
        andThen(this.#run(definition, event, payload), (reply) => this.#reply(message, reply)),
      );
    } else if (this.#owner.isRevoked()) this.#reply(message, NOT_STARTED);
    else if (event !== "call" || feed === undefined || !("call" in feed))
      this.#reply(message, this.#unknown(event));
    else
      void feed.call(payload, this.#owner.user).then((reply) => {
        if (reply.status === "error" && JSON.parse(reply.json).code === "INVALID_ARGUMENT")
          this.#services.counts.refused.event += 1;
        this.#reply(message, reply);
      });
  }

  /** Validates an event and runs its handler. Never throws or rejects. */
  #run(definition: ChannelDefinition, event: string, payload: unknown): Reply | Promise<Reply> {
    const accepted = definition.accepts.get(event);
    if (accepted === undefined) return this.#unknown(event);
    return attempt(
      () => validate(accepted.schema, payload, "input"),
      (input) =>
        "error" in input ? this.#invalid(input.error) : this.#call(definition, accepted, event, input.value),
      (error) => this.#failed(event, error, "The schema of an event threw an error.", NOT_STARTED),
    );
  }

  #call(definition: ChannelDefinition, { handler }: AcceptedEvent, event: string, input: unknown) {
    if (this.#phase === "ended" || this.#owner.isRevoked()) return NOT_STARTED;
    const encode = (value: unknown): Reply => {
      try {
        return okReply(value);
      } catch (error) {
        return this.#failed(event, error, "The result of a handler is not plain JSON.", FAILED);
      }
    };
    const fail = (error: unknown): Reply =>
      isForClient(error) && !this.#services.emitter.isOwn(error)
        ? errorReply(error, "unknown")
        : this.#failed(event, error, "A handler threw an error.", FAILED);
    return attempt(() => handler(input, this.#context(definition)), encode, fail);
  }

  #unknown(event: string): Reply {
    const message = `This channel does not accept the event ${quote(event)}.`;
    return this.#invalid(new InvalidArgumentError("event", event, "an accepted event", message));
  }

  #invalid(error: InvalidArgumentError): Reply {
    this.#services.counts.refused.event += 1;
    return errorReply(error, "none");
  }

  #failed(event: string, error: unknown, message: string, reply: Reply): Reply {
    const { emitter, logger } = this.#services;
    const details = { topic: this.#topic, event, error };
    // An aborted `signal` is expected to make handlers throw.
    if (this.#phase !== "joined" && isAbortError(error)) logger.debug(details, message);
    else emitter.report(details, message);
    return reply;
  }

  #reply({ ref, weight = 1 }: ClientMessage, reply: Reply): void {
    if (this.#phase === "ended") return;
    const topic = this.#topic;
    let sendable = reply;
    try {
      checkFrameSize(
        { kind: "reply", joinRef: this.#joinRef, ref, topic, ...reply },
        this.#services.limits.outboundBytes,
      );
    } catch (error) {
      this.#services.emitter.report({ topic, error }, "Cannot send a reply.");
      sendable = FAILED;
    }
    this.#owner.report({ kind: "replied", topic, ref, reply: sendable });
    this.#unanswered -= weight;
    if (this.#phase === "ending" && this.#unanswered === 0) this.#end();
    this.#owner.countEvents(-weight);
  }

  #crash(error: unknown): void {
    const { emitter, logger } = this.#services;
    const details = { topic: this.#topic, error };
    if (this.#phase === "ending" || this.#phase === "ended") {
      logger.debug(details, "A channel failed after it had stopped.");
      return;
    }
    if (this.#phase === "joining" && isRefusal(error)) {
      this.refuse();
      return;
    }
    emitter.report(details, this.#phase === "joining" ? "A join failed." : "A channel failed.");
    this.#hasCrashed = true;
    if (this.#phase === "joining") this.#end("join crashed");
    else this.stop();
  }

  /** @param refusal the reason for the join's error reply */
  #end(refusal?: string): void {
    if (this.#phase === "ended") return;
    this.#phase = "ended";
    this.#cancelTimer?.();
    this.#tasks?.clear();
    this.#heldFrames = undefined;
    this.#heldEvents = undefined;
    this.#release();
    const topic = this.#topic;
    if (this.#isRefused)
      this.#owner.send(encodePush(framePrefix(this.#joinRef, null, topic), "refused", "{}"));
    this.#owner.report(
      refusal === undefined
        ? { kind: "ended", topic, crashed: this.#hasCrashed }
        : { kind: "refused", topic, reason: refusal },
    );
    this.#owner.countEvents(-this.#unanswered);
  }

  /** Idempotent. */
  #release(): void {
    this.#feed?.leave();
    this.#presenceFeed?.leave();
    this.#process?.exit({ kind: "normal" });
    this.#process = undefined;
    this.#stopping?.abort();
  }

  #visit(): Visit<User> {
    const signal = (): AbortSignal => {
      this.#stopping ??= new AbortController();
      if (this.#phase === "ending" || this.#phase === "ended") this.#stopping.abort();
      return this.#stopping.signal;
    };
    return {
      user: this.#owner.user,
      key: this.#key,
      params: this.#params,
      get signal() {
        return signal();
      },
    };
  }

  /** Built for each callback, so that an idle channel keeps none of these closures. */
  #context(definition: ChannelDefinition): AnyContext {
    const { emitter } = this.#services;
    const target = { topic: this.#topic, definition };
    return Object.assign(this.#visit(), {
      push: (event: string, payload: unknown) =>
        emitter.emit(target, event, payload, (json) => this.push(event, json)),
      broadcast: (event: string, payload: unknown) => emitter.broadcast(target, event, payload),
      track: (meta: object) => this.#track(definition, meta),
    });
  }

  #track(definition: ChannelDefinition, meta: object): void {
    const { emitter, presence } = this.#services;
    try {
      if (!definition.presence)
        throw new InvalidArgumentError(
          "presence",
          false,
          "true",
          "track() needs a channel with presence: true.",
        );
      if (!isPlainObject(meta)) throw new InvalidArgumentError("meta", meta, "a plain object");
      const copy: object = JSON.parse(toJson(meta, "meta"));
      if (this.#process !== undefined) presence.update(this.#process, this.#topic, this.#owner.user.id, copy);
      else if (this.#phase === "joining") this.#meta = copy;
    } catch (error) {
      emitter.reportOwn({ topic: this.#topic, error }, "Cannot track a presence.");
      throw error;
    }
  }
}

/** Runs application code, and continues synchronously unless it returns a promise. `onError` does not see errors of `onValue`. */
function attempt<T>(
  run: () => T | PromiseLike<T>,
  onValue: (value: T) => Reply | Promise<Reply>,
  onError: (error: unknown) => Reply,
): Reply | Promise<Reply> {
  let result: T | PromiseLike<T>;
  try {
    result = run();
  } catch (error) {
    return onError(error);
  }
  return isThenable(result)
    ? Promise.resolve(result as PromiseLike<T>).then(onValue, onError)
    : onValue(result as T);
}

function isAbortError(error: unknown): boolean {
  return (error as Partial<Error> | undefined)?.name === "AbortError";
}
