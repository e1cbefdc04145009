import type { RollcallError } from "../../../kernel/errors/errors.ts";
import type { NodeId } from "../../../kernel/ids.ts";
import { retryDelayMs } from "../../../kernel/time/retry-delay.ts";
import type { NodeParts } from "../../../node/assemble-node.ts";
import { Deadline } from "../../../runtime/scheduling/deadlines.ts";
import { type Deferred, deferred } from "../../../runtime/waiting/waits.ts";
import type { Interest } from "./interest.ts";
import { MAX_GROUPS_PER_SYNC, type TopicSubjects } from "./protocol.ts";
import type { TopicSender } from "./sender.ts";
import type { Task } from "./task-queue.ts";

/** A round ends without a node that is up but does not reply. That takes 14 s, or longer on a long path. */
const MAX_RETRIES = 5;

const NO_REPLY =
  'A node is up, but does not reply on the subjects of topics with routing "bus". Its presences are missing here. See its log.';

export interface RoundResult {
  /** Creates an error if the round has failed, because NATS refuses a subject or connection that it needs. */
  readonly error: (() => RollcallError) | undefined;
  /** The nodes that have not replied. They are suspected, or the round has given up. */
  readonly missing: readonly NodeId[];
}

interface BarrierParts {
  readonly parts: NodeParts;
  readonly sender: TopicSender;
  readonly interest: Interest;
  readonly subjects: TopicSubjects;
  /** The other nodes that route topics over the bus. */
  peers(): readonly { readonly id: NodeId; readonly state: "up" | "suspect" }[];
}

/** What the callers of one round share. */
interface Request {
  readonly result: Deferred<RoundResult>;
  readonly groups: Set<string>;
}

interface Round extends Task {
  readonly id: number;
  readonly request: Request;
  readonly replied: Set<NodeId>;
  /** Undefined until `sync` is sent. Nodes that come up later are not waited for. */
  asked: ReadonlySet<NodeId> | undefined;
  isConfirmed: boolean;
  retries: number;
}

/**
 * Waits until the other nodes have handled what this node has queued so far, and have sent their answers. They reply on a new
 * subject, so a reply also shows that their NATS server knows this node's earlier subscriptions. Callers that come during one
 * round share the next.
 */
export class Barrier {
  readonly #options: BarrierParts;
  readonly #retry: Deadline;
  #next: Request | undefined;
  #round: Round | undefined;
  #rounds = 0;

  constructor(options: BarrierParts) {
    this.#options = options;
    this.#retry = new Deadline(options.parts.deadlines, () => this.#repeat());
  }

  /** The nodes that have not replied in the current round. */
  get lagging(): readonly NodeId[] {
    return this.#unanswered().map(({ id }) => id);
  }

  /** The subject of the current round's replies. */
  get subject(): string | undefined {
    return this.#round && this.#subjectOf(this.#round);
  }

  /** Never rejects. @param group a topic whose presences the other nodes send before they reply */
  next(group?: string): Promise<RoundResult> {
    const request = this.#next ?? { result: deferred(), groups: new Set() };
    if (group !== undefined) request.groups.add(group);
    if (this.#round === undefined) this.#begin(request);
    else this.#next = request;
    return request.result.promise;
  }

  replied(node: NodeId, id: number): void {
    if (this.#round?.id !== id) return;
    this.#round.replied.add(node);
    if (this.#round.replied.size >= (this.#round.asked?.size ?? 0)) this.review();
  }

  /** Keeps the round from giving up, because a node has said that it will reply. */
  extend(): void {
    if (this.#round !== undefined) this.#round.retries = Math.min(this.#round.retries, MAX_RETRIES - 1);
  }

  /** Ends the round if no node is left to wait for. A node that is cut off and alone does not wait for the bus. */
  review(): void {
    if (this.#round === undefined) return;
    if (!this.#round.isConfirmed && this.#options.parts.connection.connected) return;
    if (this.#unanswered().every(({ state }) => state === "suspect")) this.finish(undefined);
  }

  finish(error: RoundResult["error"]): void {
    const missing = this.lagging;
    this.#end()?.result.resolve({ error, missing });
    const next = this.#next;
    this.#next = undefined;
    if (next !== undefined) this.#begin(next);
  }

  /** Called when the connection is lost. The subscriptions must be confirmed anew. */
  restart(): void {
    const request = this.#end();
    if (request !== undefined) this.#begin(request);
  }

  #unanswered(): ReturnType<BarrierParts["peers"]> {
    const round = this.#round;
    return this.#options
      .peers()
      .filter(({ id }) => round?.asked?.has(id) !== false && !round?.replied.has(id));
  }

  #end(): Request | undefined {
    const round = this.#round;
    if (round === undefined) return undefined;
    this.#round = undefined;
    this.#retry.cancel();
    this.#options.sender.cancel(round);
    this.#options.interest.remove(this.#subjectOf(round));
    return round.request;
  }

  #begin(request: Request): void {
    const round: Round = {
      id: ++this.#rounds,
      request,
      replied: new Set(),
      asked: undefined,
      isConfirmed: false,
      retries: 0,
      run: () => this.#ask(round),
    };
    this.#round = round;
    this.#options.interest.add(this.#subjectOf(round));
    this.#options.sender.schedule(round);
    // The sender runs nothing while the bus is away.
    if (!this.#options.parts.connection.connected) this.#retry.set(0);
  }

  #ask(round: Round): void {
    const { parts, peers, sender, subjects } = this.#options;
    round.asked ??= new Set(peers().map(({ id }) => id));
    const groups = [...round.request.groups];
    while (groups.length > MAX_GROUPS_PER_SYNC)
      sender.sendControl(subjects.all, {
        kind: "sync",
        round: 0,
        groups: groups.splice(-MAX_GROUPS_PER_SYNC),
      });
    sender.sendControl(subjects.all, { kind: "sync", round: round.id, groups });
    const onConfirmed = (isConfirmed: boolean): void => {
      if (!isConfirmed || round !== this.#round) return;
      round.isConfirmed = true;
      // The wait begins only now, so that this node's own backlog does not use up the retries.
      this.#retry.set(retryDelayMs(parts.core.roundTrips.longestMs, round.retries));
      this.review();
    };
    sender.schedule({ run: () => void sender.confirm().then(onConfirmed) });
  }

  #repeat(): void {
    const round = this.#round;
    this.review();
    if (round === undefined || round !== this.#round || !round.isConfirmed) return;
    round.retries += 1;
    if (round.retries <= MAX_RETRIES) {
      this.#options.sender.schedule(round);
      return;
    }
    this.#options.parts.log.warn({ nodes: this.lagging }, NO_REPLY);
    this.finish(undefined);
  }

  #subjectOf({ id }: Round): string {
    return this.#options.subjects.replies(this.#options.parts.core.self, id);
  }
}
