import { monotonicNow } from "../../kernel/clock.ts";
import { Envelope, Value } from "../../kernel/value.ts";
import type { BlockedCall } from "../../runtime/callbacks.ts";
import { callerOf, discardMessage } from "../../runtime/handler-context.ts";
import type { HandlerContext } from "../../runtime/types.ts";
import { readArguments } from "../arguments.ts";
import type { Cluster } from "../cluster.ts";
import {
  type CallLink,
  type CallRequest,
  FULL,
  type HostReply,
  MOVED,
  NOT_OWNER,
  PARTLY_SAVED,
  RETURNED,
  VALUE,
  WATCHED,
  type WatchRequest,
} from "../messages.ts";
import type { Turn } from "../turn.ts";
import type { AnyDefinition, Self } from "../types.ts";
import type { Activation } from "./activation/activation.ts";
import { refusalOf, timeoutRefusal } from "./activation/turn-backlog.ts";
import { WaitingReads } from "./activation/waiting-reads.ts";
import { type PendingRequest, replyDeadline } from "./starting-object.ts";

/** Bytes of the array header and reply kind that precede a read's result. The size limit is checked on the whole reply. */
const READ_OVERHEAD_BYTES = 2;

const NO_ARGUMENTS = new Uint8Array(0);

/** An incoming call or read on the host's side, from its admission until its reply. */
export class IncomingCall implements PendingRequest, Turn {
  readonly name: string;
  readonly caller: BlockedCall | undefined;
  readonly id: string | undefined;
  readonly firstSentMs: number | undefined;
  readonly chain: readonly CallLink[];
  readonly isAwaited: () => boolean;
  readonly answerByMs: number | undefined;
  /** Resolves with the reply, or rejects with the error that the call threw. */
  readonly answered: Promise<HostReply | Envelope<HostReply>>;
  readonly #definition: AnyDefinition;
  readonly #context: HandlerContext;
  readonly #watch: WatchRequest | undefined;
  #args: Uint8Array;
  #onSentBack: (() => void) | undefined;
  readonly #cluster: Cluster;
  readonly #type: string;
  #activation: Activation | undefined;
  #resolve: (answer: HostReply | Envelope<HostReply>) => void = () => undefined;
  #reject: (error: unknown) => void = () => undefined;

  constructor(
    { cluster, definition }: { readonly cluster: Cluster; readonly definition: AnyDefinition },
    [, , method, args, id, chain, , , ageMs, watch]: CallRequest,
    context: HandlerContext,
    type: string,
    onSentBack: () => void,
  ) {
    // Include the method, because two steps of one job, such as `pay` and `refund`, may share an id.
    this.id = id === undefined ? undefined : `${method} ${id}`;
    this.firstSentMs = typeof ageMs === "number" ? cluster.clock.now().wallMs - ageMs : undefined;
    this.#watch = watch;
    this.chain = chain;
    const caller = callerOf(context);
    this.#context = context;
    this.isAwaited = context.isAwaited;
    this.answerByMs = caller && replyDeadline(caller.expiresAtMs, monotonicNow(cluster.clock));
    this.#definition = definition;
    this.name = method;
    this.caller = caller;
    this.#args = args;
    this.#cluster = cluster;
    this.#type = type;
    this.#onSentBack = onSentBack;
    this.answered = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  get bytes(): number {
    return this.#args.length;
  }

  perform(activation: Activation): void {
    const { runQueue } = this.#cluster;
    this.#activation = activation;
    // A read of a deleted state is queued, so that the next activation handles it.
    if (Object.hasOwn(this.#definition.calls, this.name) || activation.state.isDeleted)
      this.#queue(activation);
    else if (this.#watch !== undefined) {
      activation.waitingReads ??= new WaitingReads(this.#cluster, activation);
      activation.waitingReads.add(this, this.#watch);
    } else if (runQueue.tryTake()) this.#read(activation);
    else this.readSoon();
  }

  readSoon(): void {
    const activation = this.#activation;
    if (activation !== undefined) this.#cluster.runQueue.addOnce(() => this.#readLater(activation));
  }

  run(self: Self<unknown>): unknown {
    const args = readArguments(this.#args);
    return this.#definition.calls[this.name]?.(self, ...(args as never[]));
  }

  awaitSave(): void {
    // Release everything that still references the arguments.
    this.#args = NO_ARGUMENTS;
    this.#onSentBack = undefined;
    discardMessage(this.#context);
  }

  answer({ bytes }: Value): void {
    const turn = this.id === undefined ? undefined : this.#activation?.saver.turn;
    this.#resolve(new Envelope<HostReply>(turn === undefined ? [RETURNED, bytes] : [RETURNED, bytes, turn]));
  }

  fail(error: unknown, hasSaved: boolean): void {
    // Wait for pending saves, because the error may reveal changes made by earlier calls.
    this.#activation?.saver.whenSaved(
      () => (hasSaved ? this.#resolve([PARTLY_SAVED, error]) : this.#reject(error)),
      (outcome) => this.reportUnsaved(hasSaved ? outcome : "unsaved"),
    );
  }

  reportUnsaved(...[outcome, isFinal]: Parameters<Turn["reportUnsaved"]>): void {
    this.#resolve([MOVED, outcome, isFinal]);
  }

  refuse(answer: HostReply): void {
    if (answer[0] === NOT_OWNER) this.#onSentBack?.();
    if (answer[0] === FULL && answer[1] === "timeoutMs" && this.isAwaited()) this.#cluster.onShed(this.#type);
    this.#resolve(answer);
  }

  #queue(activation: Activation): void {
    const refusal = refusalOf(this, activation, this.#cluster);
    if (refusal === undefined) activation.add(this);
    else this.refuse(refusal);
  }

  /** Runs a read that had to wait in the run queue. */
  #readLater(activation: Activation): void {
    const { caller } = this;
    if (!this.isAwaited() || (caller !== undefined && !this.#cluster.runQueue.mayBegin(caller)))
      this.refuse(timeoutRefusal(this));
    else if (activation.isCurrent && !activation.state.isDeleted) this.#read(activation);
    else this.refuse([NOT_OWNER, activation.id.shard]);
  }

  /** Answers from the last saved state, without waiting for calls. */
  #read(activation: Activation): void {
    const { saver, state } = activation;
    const sendBack = (): void => this.refuse([NOT_OWNER, activation.id.shard]);
    const { readsUnsaved } = state;
    const version = this.#watch && activation.waitingReads?.version;
    const answer = (value: unknown): void => {
      const reply =
        version === undefined
          ? new Envelope<HostReply>([VALUE, value], READ_OVERHEAD_BYTES)
          : new Envelope<HostReply>([
              WATCHED,
              version,
              Value.encode(value, this.#cluster.messageLimit, "answer").bytes,
            ]);
      if (!readsUnsaved) {
        this.#resolve(reply);
        return;
      }
      state.ensureSavedForRead();
      saver.whenSaved(() => this.#resolve(reply), sendBack);
    };
    try {
      const read = this.#definition.reads?.[this.name];
      const args = readArguments(this.#args) as never[];
      const result = activation.runUnqueued(
        this.name,
        () => read?.(state.forReads() as never, ...args),
        this.caller,
      );
      if (result instanceof Promise) result.then(answer).catch(this.#reject);
      else answer(result);
    } catch (error) {
      this.#reject(error);
    }
  }
}
