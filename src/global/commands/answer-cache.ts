import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import { type Linked, LinkedList } from "../../kernel/collections/linked-list.ts";
import type { NodeId } from "../../kernel/ids.ts";
import {
  ANSWER_BYTES,
  MAX_ANSWER_BYTES,
  MAX_DOWN_NODES,
  MAX_FINISHED_WORDS,
  MAX_FORGOTTEN_NODES,
} from "../limits.ts";
import type { Outcome } from "../messages.ts";

const WORD_BITS = 32;

interface Answer extends Linked<Answer> {
  readonly sender: Sender;
  readonly request: number;
  readonly outcome: Outcome;
}

interface Sender {
  readonly answers: HashTable<number, Answer>;
  /** One bit for each finished request, which outlasts its answer. So a lost request can still run after many later ones. */
  readonly finished: HashTable<number, number>;
  /** No request below this number may begin. */
  floor: number;
  highestFinished: number;
}

/** Remembers which requests of other nodes have finished here, and the answers that those nodes may still need. */
export class AnswerCache {
  readonly #senders = new Map<NodeId, Sender>();
  readonly #byAge = new LinkedList<Answer>();
  readonly #down = new Map<NodeId, Sender>();
  /** All that remains of the nodes that no longer fit in `#down`. */
  readonly #floors = new Map<NodeId, number>();

  /** Returns undefined only if the request is known not to have finished. */
  get(from: NodeId, request: number): Outcome | "forgotten" | undefined {
    const { answers, finished, floor } = this.#sender(from);
    if (request >= floor && ((finished.get(wordOf(request)) ?? 0) & bitOf(request)) === 0) return undefined;
    return answers.get(request)?.outcome ?? "forgotten";
  }

  add(from: NodeId, request: number, outcome: Outcome): void {
    const sender = this.#sender(from);
    const { answers, finished } = sender;
    const answer: Answer = { sender, request, outcome, older: undefined, newer: undefined, list: undefined };
    answers.set(request, answer);
    this.#byAge.push(answer);
    if (this.#byAge.size * ANSWER_BYTES > MAX_ANSWER_BYTES) this.#drop(this.#byAge.oldest);
    sender.highestFinished = Math.max(sender.highestFinished, request);
    finished.set(wordOf(request), (finished.get(wordOf(request)) ?? 0) | bitOf(request));
    for (let word = finished.firstKey(); word !== undefined; word = finished.firstKey()) {
      if (word >= wordOf(sender.floor) && finished.size <= MAX_FINISHED_WORDS) break;
      finished.delete(word);
      sender.floor = Math.max(sender.floor, (word + 1) * WORD_BITS);
    }
  }

  /** Drops the answers that the sender no longer needs: those before `oldest`, and those in `received`. */
  acknowledge(from: NodeId, oldest: number, received: readonly number[]): void {
    const sender = this.#sender(from);
    const { answers } = sender;
    sender.floor = Math.max(sender.floor, oldest);
    for (const request of received) this.#drop(answers.get(request));
    for (let first = answers.firstKey(); first !== undefined && first < oldest; first = answers.firstKey())
      this.#drop(answers.get(first));
  }

  peerUp(node: NodeId): void {
    this.#down.delete(node);
  }

  /** Keeps the node's answers, because it may return without having seen this node as down, and resend its requests. */
  peerDown(node: NodeId): void {
    const sender = this.#senders.get(node);
    if (sender !== undefined) this.#down.set(node, sender);
    for (const [earliest, { answers, floor, highestFinished }] of this.#down) {
      if (this.#down.size <= MAX_DOWN_NODES) return;
      for (const answer of answers.values()) this.#drop(answer);
      this.#down.delete(earliest);
      this.#senders.delete(earliest);
      this.#floors.set(earliest, Math.max(floor, highestFinished + 1));
      evictOldest(this.#floors, MAX_FORGOTTEN_NODES);
    }
  }

  #drop(answer: Answer | undefined): void {
    if (answer === undefined) return;
    answer.sender.answers.delete(answer.request);
    this.#byAge.remove(answer);
  }

  #sender(node: NodeId): Sender {
    let sender = this.#senders.get(node);
    if (sender !== undefined) return sender;
    const floor = this.#floors.get(node) ?? 0;
    sender = { answers: new HashTable(), finished: new HashTable(), floor, highestFinished: 0 };
    this.#floors.delete(node);
    this.#senders.set(node, sender);
    return sender;
  }
}

function wordOf(request: number): number {
  return Math.floor(request / WORD_BITS);
}

function bitOf(request: number): number {
  return 1 << (request % WORD_BITS);
}
