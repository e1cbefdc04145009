import { type Linked, LinkedList } from "../../../kernel/collections/linked-list.ts";
import type { Pid } from "../../../kernel/ids.ts";
import type { QueuePlace } from "../messages.ts";

/** A shard's number, or the text of a key for the queue of one object. */
export type QueueName = number | string;

/** An unanswered request with an `id`. */
export interface IdRequest extends Linked<IdRequest> {
  readonly serial: number;
}

/** One node's unanswered calls to a shard, or to one object. `CallRouter` sends them, and keeps the queue while it has any. */
export class ShardQueue<Call> {
  readonly name: QueueName;
  /** The shard whose owner gets the calls. It changes only in an object's queue, where it begins as a guess. */
  shard: number;
  /** Never true for a shard's queue, and never true again once it is false. */
  isGuess: boolean;
  /** Calls to send or resend. Some may be done, and they are sorted by `order` only when they are sent. */
  waiting: Call[];
  /** Number of calls in flight, all to `owner` and under `#id`. Those two change only while it is 0, which keeps calls in order. */
  inFlight = 0;
  owner: Pid | undefined;
  /** The host that replied that it is not the owner, or that the outbox has no room for. It gets no calls until a host update, retry or round trip clears this. */
  refusedBy: Pid | undefined;
  /** True if the outbox refused the latest attempt, and that send waits for room. */
  waitsForRoom = false;
  /** The missing reply to the latest call that may not overtake others. It is set only while that call is in flight. */
  lastReply: Promise<unknown> | undefined;
  /** True while nothing is sent, until `lastReply` comes. Implies that `lastReply` is set. */
  awaitsLastReply = false;
  /** True while nothing is sent, until the calls that a gap has sent back have arrived. Implies `hasGap`. */
  awaitsRoundTrip = false;

  // The owner knows the queue by `#id`. The fields below count from when it got that id: only `reset` lowers a count or clears `hasGap`.
  #id = 0;
  /** How many sent-back calls have arrived here. See `SentBackCalls`. */
  returned = 0;
  /** The owner's highest count of them that has arrived. It exceeds `returned` by the calls that it counted without this node's knowledge. */
  reported = 0;
  /** How many calls the owner may have counted so: those that ended without a reply, or are retried after a move. */
  unsure = 0;
  /** True if the owner has missed a request with an `id`. See `RetryOrder`. */
  hasGap = false;
  #idSerial = 0;
  /** The requests in flight that have an `id`, by rising serial up to `#idSerial`. Created on demand, because most queues have none. */
  #idRequests: LinkedList<IdRequest> | undefined;

  constructor(name: QueueName, shard: number, first: Call) {
    this.name = name;
    this.shard = shard;
    this.isGuess = typeof name === "string";
    this.waiting = [first];
  }

  /** Gives the queue a new id. Only safe with no call in flight, or a later call could overtake an earlier one. */
  reset(id: number): void {
    this.#id = id;
    this.returned = 0;
    this.reported = 0;
    this.unsure = 0;
    this.hasGap = false;
    this.#idSerial = 0;
  }

  /** Always from `returned` to `returned + unsure`. Replies arrive in order, so no call up to `reported` is still on its way back. */
  get #knownSentBack(): number {
    return Math.max(this.returned, Math.min(this.reported, this.returned + this.unsure));
  }

  /** Returns the place of the next request. */
  nextPlace(hasId: boolean): QueuePlace {
    return {
      queueId: this.#id,
      sentBack: this.#knownSentBack,
      idSerial: hasId ? ++this.#idSerial : undefined,
      follows: this.#idRequests?.newest?.serial,
    };
  }

  /** Makes later requests follow this one, until it is removed from its list. */
  addIdRequest(serial: number): IdRequest {
    const request = { serial, older: undefined, newer: undefined, list: undefined };
    this.#idRequests ??= new LinkedList();
    this.#idRequests.push(request);
    return request;
  }
}
