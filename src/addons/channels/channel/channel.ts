import { isDeepStrictEqual } from "node:util";
import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { refusalIn } from "../../../kernel/errors/refusal.ts";
import type { Cancel } from "../../../kernel/time/clock.ts";
import { isThenable, syncResult } from "../../../kernel/user-code.ts";
import { isPlainObject } from "../../../kernel/validation/unknown-fields.ts";
import type { Topic } from "../broadcast/topics.ts";
import { monotonicMs, systemClock, withinConnectMs } from "../clock-and-random.ts";
import type { ChannelDefinition, Definition, LiveDefinition } from "../definitions.ts";
import type { HeldEvent } from "../history/held-events.ts";
import type { HistorySubscription } from "../history/history.ts";
import { checkMemory, NO_MEMORY, PRESENCE_PARTS } from "../limits/join-budget.ts";
import { ShareExceededError } from "../limits/user-objects.ts";
import type { LiveSubscription } from "../live/live-objects.ts";
import { ChannelPresence, defaultMeta } from "../presence/channel-presence.ts";
import type { ClientMessage, Ref } from "../protocol/messages.ts";
import { EXPIRED, errorReply, FAILED, NOT_STARTED, type Reply, reasonOf } from "../protocol/reply.ts";
import { checkFrameSize, encodePush, framePrefix } from "../protocol/wire.ts";
import type { Match } from "../routes.ts";
import { andThen } from "../schema.ts";
import type { Services } from "../server-parts.ts";
import type { User } from "../types.ts";
import type { ChannelOwner, ChannelView } from "./channel-types.ts";
import { contextOf, senderOf, visitOf } from "./context.ts";
import { EventQueue, withAge } from "./event-queue.ts";
import { HandlerStreams } from "./handler-streams.ts";
import { refuseUnknown, runHandler } from "./handlers.ts";
import { JoinScope } from "./join-scope.ts";

const NO_ROOM = {
  reason: "rate limited",
  message: "The server is nearly full, and this user has too many topics.",
};

/** What `remove` tells a user's channels. */
export interface Removal {
  readonly message: string | undefined;
  /** In a topic with history, the cursor of the last broadcast that the removing node has saved. */
  readonly after: string | undefined;
  /** True if this may have overtaken broadcasts. A copy then follows them in the topic, unless it is dropped. */
  readonly isEarly: boolean;
}

/** One client's join of one topic. It runs `join`, subscribes to the topic's feeds, and then runs the client's events in order. */
export class Channel implements ChannelView {
  readonly services: Services;
  readonly owner: ChannelOwner;
  readonly definition: Definition;
  readonly topic: string;
  readonly key: string;
  readonly params: Record<string, unknown>;
  readonly heldVersion: unknown;
  user: User;
  readonly #recent: unknown;
  readonly #joinRef: Ref;
  readonly #paramsBytes: number;
  /** `ending`: no new events are accepted, and the unanswered ones have `closeMs` to finish. */
  #phase: "joining" | "joined" | "ending" | "ended" = "joining";
  /** The scope of the last run of `join`. Events wait until it has agreed. */
  #join = new JoinScope(this);
  /** A renewal aborts the work of the previous `join`, but not that of handlers. */
  #handlers = this.#join;
  /** True if the user was replaced while `join` was running. */
  #isJoinOutdated = false;
  #unanswered = 0;
  #runningCalls = 0;
  #hasCrashed = false;
  /** What the subscription counts in the `JoinBudget`. */
  #parts = 0;
  #refusal: { readonly message: string | undefined; readonly renewal: true | undefined } | undefined;
  // The remaining fields are created on demand, to keep idle clients small.
  /** The result of an asynchronous `join`, which keeps the parameters in memory even if the client leaves. */
  #verdict: PromiseLike<unknown> | undefined;
  #prefix: string | undefined;
  #events: EventQueue | undefined;
  #streams: HandlerStreams | undefined;
  #feed: Topic | HistorySubscription | LiveSubscription | undefined;
  /** The arguments of a live object's read. */
  #args: readonly unknown[] | undefined;
  #presence: ChannelPresence | undefined;
  #cancelTimer: Cancel | undefined;

  constructor(services: Services, owner: ChannelOwner, match: Match<Definition>, join: ClientMessage) {
    const params: Record<string, unknown> = isPlainObject(join.payload) ? join.payload : {};
    const { _recent, _version } = params;
    // A copy would escape the join budget: for the key "1000", V8 gives it an array of 12 kB.
    delete params["_recent"];
    delete params["_version"];
    this.services = services;
    this.owner = owner;
    this.user = owner.user;
    this.definition = match.route;
    this.topic = join.topic;
    this.key = match.key;
    this.params = params;
    this.#recent = _recent;
    this.heldVersion = _version;
    this.#joinRef = join.joinRef;
    this.#paramsBytes = join.paramsBytes ?? 0;
  }

  get isJoined(): boolean {
    return this.#phase === "joined";
  }

  get isCongested(): boolean {
    return this.owner.isCongested;
  }

  start(): void {
    if (this.owner.user.expiresMs !== undefined) this.#separateHandlers();
    this.#runJoin((scope) => this.#subscribe(scope));
  }

  /** Runs `join` and `args` again for the owner's new user. The subscription and the presence stay, unless the client is refused. */
  reauthorize(): void {
    this.#streams?.renewed();
    if (this.#hasStopped) return;
    // One run at a time. If a newer run replaced an older one, a client could outrun every refusal.
    this.#isJoinOutdated = this.#phase === "joining" || !this.#join.hasAgreed;
    if (this.#isJoinOutdated) return;
    const previous = this.#join;
    if (this.#handlers === previous) this.#separateHandlers();
    const onAgreed = (scope: JoinScope): void => {
      // What the previous `join` left running may be for rights that the user has lost.
      previous.hasAgreed = false;
      if (this.isJoined) this.#refresh(scope, previous.meta);
      this.#proceed();
    };
    const refuse = (reason?: string): void => this.refuse(reason, true);
    const run = (onRefused: typeof refuse): void => {
      const outdated = this.#join;
      this.#join = new JoinScope(this);
      outdated.abort();
      this.#runJoin(onAgreed, onRefused);
    };
    // A `join` that limits the seats has counted this client too. So it is asked again, as after a reconnect.
    run((reason) => (this.#presence?.hide() === true ? run(refuse) : refuse(reason)));
  }

  handle(message: ClientMessage): void {
    const { weight = 1 } = message;
    this.#countUnanswered(weight);
    if (this.#hasStopped) this.#reply(message, NOT_STARTED);
    else {
      this.#events ??= this.#createQueue();
      this.#events.add(message);
    }
  }

  /** Notes a call that was refused before it reached a live object. Other channels do not decode it. */
  skipCall(decode: () => unknown): void {
    if (this.#feed !== undefined && "skip" in this.#feed) this.#feed.skip(decode(), this.user);
  }

  /** Stops sending to the client, and ends the channel once its events are answered, or after `closeMs`. */
  stop(): void {
    if (this.#hasStopped) return;
    if (this.#phase === "joining" || this.#unanswered === 0) {
      this.#end();
      return;
    }
    this.#phase = "ending";
    this.#cancelTimer?.();
    this.#cancelTimer = systemClock().after(this.services.limits.closeMs, () => this.#end());
    this.#release();
  }

  /** Sends an event with this join's `join_ref`. */
  push(event: string, json: string): void {
    if (this.isJoined) this.#send(event, json);
  }

  /** Like `push`, but an event over `outboundBytes` fails this channel instead of the connection. */
  checkedPush(event: string, json: string, push = (): void => this.push(event, json)): void {
    try {
      const message = { kind: "push", joinRef: this.#joinRef, topic: this.topic, event, json } as const;
      checkFrameSize(message, this.services.limits.outboundBytes);
      push();
    } catch (error) {
      this.crash(error);
    }
  }

  sendToUser(held: HeldEvent): void {
    const feed = this.#feed;
    const mayWait = this.isJoined && feed !== undefined && "pushAfter" in feed;
    this.checkedPush(held.event, held.json, mayWait ? () => feed.pushAfter(held) : undefined);
  }

  track(json: string): void {
    this.#presence?.track(json);
  }

  /** A live object's read may refuse a client that `join` has admitted. So its presence begins only with its first value. */
  onValue(): void {
    try {
      this.#presence?.join();
      this.#presence?.start();
    } catch (error) {
      this.crash(error);
    }
  }

  /** Ends the channel because `join`, a live object's read or `remove` refused the client. No further handler starts. */
  refuse(reason?: string, renewal?: true): void {
    if (this.#phase === "ended" || this.#refusal !== undefined) return;
    const message = reasonOf(reason);
    this.services.counts.refused.join += 1;
    if (this.#phase === "joining") {
      this.#end({ reason: "refused", message });
      return;
    }
    this.#refusal = { message, renewal };
    this.#dropEvents(
      errorReply({ code: "REFUSED", message: message ?? "The server refused the topic." }, "none"),
    );
    // A call may have ended its caller's own access. Its reply goes first, because clients give up their calls at `refused`.
    if (this.#runningCalls > 0) this.push("stale", "{}");
    this.stop();
  }

  /** Refuses the client, but lets it have the broadcasts that came before the removal. */
  remove({ after, isEarly, message }: Removal): void {
    const { history, limits } = this.services;
    if (this.isJoined && isEarly) {
      this.#cancelTimer ??= systemClock().after(limits.settleMs, () => this.refuse(message));
      return;
    }
    const hasHistory = this.isJoined && this.definition.kind === "channel" && this.definition.history;
    if (hasHistory && after !== undefined) {
      // The channel stays in the phase `ending` for these, as for a reply.
      const sent = history().catchUp(this.topic, this, after, (event, json) => {
        if (this.#phase !== "ended") this.#send(event, json);
      });
      if (sent !== undefined) this.#countUnanswered(1);
      void sent?.then(() => this.#countUnanswered(-1));
    }
    this.refuse(message);
  }

  /** Ends the channel because of a failure on the server. The client then joins again. */
  crash(error: unknown): void {
    const { emitter, logger } = this.services;
    const details = { topic: this.topic, error };
    if (this.#hasStopped) {
      logger.debug(details, "A channel failed after it had stopped.");
      return;
    }
    emitter.report(details, this.#phase === "joining" ? "A join failed." : "A channel failed.");
    this.restart();
  }

  /** Ends the channel because another user needs its share of a limit of the node. The client then tries to join again. */
  displace(limit: string): void {
    if (this.#hasStopped) return;
    this.services.logger.warn(
      { topic: this.topic, limit },
      `A client lost a topic to make room for another user, because its own user holds the most (see ${limit}).`,
    );
    this.restart();
  }

  /** Ends the channel so that the client joins again. */
  restart(): void {
    if (this.#hasStopped) return;
    this.#hasCrashed = true;
    if (this.#phase === "joining") this.#end({ reason: "join crashed" });
    this.#dropEvents(NOT_STARTED);
    this.stop();
  }

  mayStartHandler(): boolean {
    return this.#phase !== "ended" && this.#refusal === undefined && !this.owner.isRevoked();
  }

  get #hasStopped(): boolean {
    return this.#phase === "ending" || this.#phase === "ended";
  }

  #separateHandlers(): void {
    this.#handlers = new JoinScope(this);
    this.#handlers.hasAgreed = true;
    this.#handlers.open();
  }

  #runJoin(
    onAgreed: (scope: JoinScope) => Promise<void> | void,
    onRefused = (reason?: string): void => this.refuse(reason),
  ): void {
    const { definition, services, topic } = this;
    const scope = this.#join;
    const { user } = this.owner;
    const decide = (verdict: unknown): Promise<void> | void => {
      if (this.#phase === "ended") return;
      if (typeof verdict !== "boolean")
        services.logger.warn({ topic }, "join must return true or false. The client was refused.");
      if (this.owner.isRevoked()) return this.refuse();
      if (verdict !== true) return onRefused();
      this.user = user;
      scope.hasAgreed = true;
      return onAgreed(scope);
    };
    const fail = (error: unknown): void => {
      const refusal = refusalIn(error);
      if (refusal !== undefined) onRefused(String(refusal.message ?? ""));
      else if (error instanceof ShareExceededError && this.#phase === "joining") {
        services.counts.refused.join += 1;
        this.#end(NO_ROOM);
      } else this.crash(error);
    };
    try {
      const result =
        definition.kind === "live"
          ? definition.join(visitOf(this, scope, user))
          : definition.join(contextOf(this, definition, scope, user));
      const verdict = isThenable(result)
        ? withinConnectMs("join", services.limits.connectMs, result)
        : result;
      if (this.#paramsBytes > 0 && isThenable(verdict)) this.#verdict = verdict;
      andThen(verdict, decide)?.catch(fail);
    } catch (error) {
      fail(error);
    }
  }

  #subscribe(scope: JoinScope): Promise<void> | void {
    const { definition } = this;
    // An object's key cannot be empty.
    if (definition.kind === "live" && (definition.fixedKey ?? this.key) === "") return this.refuse();
    // A join takes most of its memory only now, and thousands may have been waiting for an asynchronous `join`.
    if (!checkMemory(this.services)) {
      this.services.counts.refused.join += 1;
      return this.#end(NO_MEMORY);
    }
    this.#parts = definition.presence === false ? 1 : 1 + PRESENCE_PARTS;
    this.services.joinBudget.parts += this.#parts;
    const feed =
      definition.kind === "live"
        ? this.#watch(definition, this.#argsOf(definition))
        : this.#listen(definition);
    this.#feed = feed;
    // Subscribing can end the channel.
    if (this.#phase !== "joining") return feed.leave(this.owner);
    if (definition.presence !== false)
      this.#presence = new ChannelPresence(this, scope.meta ?? defaultMeta(definition.presence));
    if (definition.kind === "channel") this.#presence?.join();
    return andThen(this.#presence?.load(feed.ready) ?? feed.ready, () => {
      if (this.#phase !== "joining") return;
      this.#phase = "joined";
      this.owner.report({ kind: "admitted", topic: this.topic });
      scope.open();
      feed.start(this.owner);
      this.#presence?.start();
      this.#proceed();
    });
  }

  /** Applies what has changed with a renewal. */
  #refresh(scope: JoinScope, previousMeta: string | undefined): void {
    const { definition } = this;
    const args = definition.kind === "live" ? this.#argsOf(definition) : undefined;
    scope.open();
    const { presence } = definition;
    this.#presence?.renew(previousMeta ?? defaultMeta(presence), scope.meta ?? defaultMeta(presence));
    if (definition.kind !== "live" || args === undefined || isDeepStrictEqual(args, this.#args)) return;
    // Calls keep their order only within one subscription. The client repeats them after it has joined again.
    if (this.#runningCalls > 0) this.stop();
    if (!this.isJoined) return;
    const previous = this.#feed;
    const feed = this.#watch(definition, args);
    this.#feed = feed;
    previous?.leave(this.owner);
    if (this.isJoined) feed.start();
    else feed.leave();
  }

  #proceed(): void {
    if (this.#isJoinOutdated) this.reauthorize();
    this.#events?.resume();
  }

  #listen({ history, recent: maxRecent }: ChannelDefinition): Topic | HistorySubscription {
    if (!history) return this.services.topics.subscribe(this.topic, this.owner);
    const asked = typeof this.#recent === "number" && this.#recent > 0 ? Math.floor(this.#recent) : 0;
    const options = { recent: Math.min(asked, maxRecent), sender: () => senderOf(this.owner) };
    return this.services.history().subscribe(this.topic, this.params["since"], this, options);
  }

  #argsOf(definition: LiveDefinition): readonly unknown[] {
    const args =
      definition.args === undefined ? [] : syncResult("args", definition.args(visitOf(this, this.#join)));
    if (!Array.isArray(args)) throw new InvalidArgumentError("args()", args, "an array");
    return args;
  }

  #watch({ calls, fixedKey, read, type }: LiveDefinition, args: readonly unknown[]): LiveSubscription {
    this.#args = args;
    return this.services.liveObjects.subscribe({ type, key: fixedKey ?? this.key, read, args, calls }, this);
  }

  #createQueue(): EventQueue {
    const { counts, limits } = this.services;
    return new EventQueue(limits.handlerMs, {
      isReady: () => this.#phase !== "joining" && this.#join.hasAgreed,
      run: (message, waitedMs) => this.#dispatch(message, waitedMs),
      expire: (message, runningMs) => {
        counts.refused.event += 1;
        if (message.event === "call") this.skipCall(() => message.payload);
        this.#reply(message, EXPIRED);
        if (runningMs >= limits.handlerMs)
          this.crash(new Error(`A handler blocks later events (limits.handlerMs is ${limits.handlerMs}).`));
      },
    });
  }

  #dispatch(message: ClientMessage, waitedMs: number): Promise<void> | void {
    const { event } = message;
    const { definition } = this;
    const feed = this.#feed;
    const startMs = monotonicMs();
    const accepted = definition.kind === "channel" ? definition.accepts.get(event) : undefined;
    if (definition.kind === "channel" && accepted !== undefined) {
      if (this.user.expiresMs !== undefined)
        this.#streams ??= new HandlerStreams(this.owner, () => this.restart());
      const onStream = this.#streams?.begin();
      const context = () => contextOf(this, definition, this.#handlers, this.user, onStream);
      const result = runHandler(this, message, accepted, context);
      return andThen(result, (reply) => this.#reply(message, reply, startMs));
    }
    if (event !== "call" || feed === undefined || !("call" in feed))
      return this.#reply(message, refuseUnknown(this, event));
    if (!this.mayStartHandler()) return this.#reply(message, NOT_STARTED);
    // The subscription keeps the calls in order, so the next need not wait here.
    this.#runningCalls += 1;
    this.services.traffic.countMessage(this.topic);
    void feed.call(withAge(message), this.user, waitedMs).then((reply) => {
      const { counts, traffic } = this.services;
      const code: unknown = reply.status === "error" ? JSON.parse(reply.json).code : null;
      if (code === "INVALID_ARGUMENT") counts.refused.event += 1;
      else if (code === undefined && this.isJoined) {
        counts.errors += 1;
        if (reply.isObjectError === true) traffic.objectErrors += 1;
      }
      this.#runningCalls -= 1;
      this.#reply(message, reply, startMs);
    });
  }

  #dropEvents(reply: Reply): void {
    for (const message of this.#events?.take() ?? []) this.#reply(message, reply);
  }

  #reply(message: ClientMessage, reply: Reply, startMs?: number): void {
    const { ref, weight = 1 } = message;
    if (reply.status === "error" && reply.json.includes('"code":"INVALID_ARGUMENT"'))
      this.owner.onInvalid(message, startMs === undefined ? 0 : monotonicMs() - startMs);
    if (this.#phase === "ended") return;
    const { topic } = this;
    let sendable = reply;
    try {
      checkFrameSize(
        { kind: "reply", joinRef: this.#joinRef, ref, topic, ...reply },
        this.services.limits.outboundBytes,
      );
    } catch (error) {
      this.services.emitter.report({ topic, error }, "Cannot send a reply.");
      sendable = FAILED;
    }
    this.owner.report({ kind: "replied", topic, ref, reply: sendable });
    this.#countUnanswered(-weight);
  }

  #countUnanswered(change: number): void {
    if (this.#phase === "ended") return;
    this.#unanswered += change;
    if (this.#phase === "ending" && this.#unanswered === 0) this.#end();
    this.owner.countEvents(change);
  }

  #send(event: string, json: string): void {
    this.#prefix ??= framePrefix(this.#joinRef, null, this.topic);
    this.owner.send(encodePush(this.#prefix, event, json));
  }

  /** @param failure the join's error reply */
  #end(failure?: { readonly reason: string; readonly message?: string | undefined }): void {
    if (this.#phase === "ended") return;
    const { owner, topic } = this;
    this.#phase = "ended";
    this.#cancelTimer?.();
    this.#events?.take();
    if (this.#verdict !== undefined && !this.#join.hasAgreed)
      this.services.joinBudget.holdDuring(this.#verdict, this.#paramsBytes);
    this.services.joinBudget.parts -= this.#parts;
    this.#release();
    if (this.#refusal !== undefined) this.#send("refused", JSON.stringify(this.#refusal));
    owner.report(
      failure === undefined
        ? { kind: "ended", topic, crashed: this.#hasCrashed }
        : { kind: "refused", topic, ...failure },
    );
    owner.countEvents(-this.#unanswered);
  }

  /** Idempotent. */
  #release(): void {
    this.#feed?.leave(this.owner);
    this.#presence?.leave();
    this.#join.abort();
    this.#handlers.abort();
  }
}
