import type { Ask } from "./protocol.ts";

/** A change is repeated after this many ticks. A longer loss ends with a reconnect or a refuted suspicion, which repeats everything. */
const REPEAT_TICKS = [2, 5];

/** All topics are also repeated in turn: each once in this many ticks, as long as that takes no more than this many messages a tick. */
const SWEEP_TICKS = 30;
const MAX_SWEEP_MESSAGES = 200;

/** By group: true if the announcement asked for the parts of the others. */
type Sent = Map<string, boolean>;

/** Decides which topics are announced again. NATS loses messages silently, and a gap shows only when another message follows it. */
export class PresenceRepairs {
  readonly #topics: Map<string, unknown>;
  readonly #repeat: (group: string, ask: Ask, checksParts: boolean) => void;
  /** The announcements of the last ticks, newest first. */
  readonly #recent: Sent[] = [new Map()];
  readonly #due: Sent = new Map();
  #dueCursor = this.#due.entries();
  /** Never exhausted. */
  #sweepCursor: Iterator<[string, unknown]>;
  /** How many topics the sweep has to visit, and how many of them because messages were probably lost. */
  #owed = 0;
  #owedUrgently = 0;

  /** @param repeat `checksParts`: the owners of the parts that this node has are asked too, since they may have left the topic */
  constructor(topics: Map<string, unknown>, repeat: (group: string, ask: Ask, checksParts: boolean) => void) {
    this.#topics = topics;
    this.#repeat = repeat;
    this.#sweepCursor = topics.entries();
  }

  sent(group: string, hasAsked: boolean): void {
    merge(this.#recent[0] as Sent, group, hasAsked);
  }

  /** Repeats all topics as fast as the bus allows, and asks their other holders to do the same. */
  repeatAll(): void {
    this.#owedUrgently = this.#topics.size;
  }

  /** @param parts the number of other nodes' parts in all topics */
  tick(parts: number): void {
    // An idle iterator keeps the earlier storage of its Map alive. No place is lost, because visited entries leave the front.
    this.#dueCursor = this.#due.entries();
    this.#sweepCursor = this.#topics.entries();
    this.#recent.unshift(new Map());
    for (const age of REPEAT_TICKS)
      for (const [group, hasAsked] of this.#recent[age] ?? []) merge(this.#due, group, hasAsked);
    this.#recent.splice(Math.max(...REPEAT_TICKS));
    const { size } = this.#topics;
    const share = Math.min(1 / SWEEP_TICKS, MAX_SWEEP_MESSAGES / Math.max(1, size + parts));
    this.#owed = Math.min(this.#owed, 1) + share * size;
  }

  /** Repeats one topic. Returns false if none is due. */
  runNext(): boolean {
    if (this.#due.size > 0) {
      const [group, hasAsked] = this.#dueCursor.next().value as [string, boolean];
      this.#due.delete(group);
      this.#repeat(group, hasAsked ? "version" : "nothing", false);
      return true;
    }
    if (this.#topics.size === 0) {
      this.#owedUrgently = 0;
      return false;
    }
    const isUrgent = this.#owedUrgently > 0;
    if (!isUrgent && this.#owed < 1) return false;
    if (isUrgent) this.#owedUrgently -= 1;
    else this.#owed -= 1;
    const [group, topic] = this.#sweepCursor.next().value as [string, unknown];
    // A visited topic goes to the back, so that new topics cannot keep the sweep from returning to it.
    this.#topics.delete(group);
    this.#topics.set(group, topic);
    this.#repeat(group, isUrgent ? "version" : "nothing", true);
    return true;
  }
}

function merge(into: Sent, group: string, hasAsked: boolean): void {
  if (hasAsked || !into.has(group)) into.set(group, hasAsked);
}
