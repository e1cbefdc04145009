import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { type NodeId, nameOfNode, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import { FAULT_EFFECT_MS, rediscoveryDeadlineMs } from "../time-bounds.ts";
import type { RunRecord } from "./record.ts";
import { isSaid, type Said } from "./said.ts";

interface Sent {
  readonly to: Pid;
  readonly number: number;
  readonly atMs: number;
  /** The group that the message was published to, if any. */
  readonly group: string | undefined;
}

/** A message that had been flushed to the bus when its sender's node crashed. */
interface LastWord extends Sent {
  readonly from: Pid;
  readonly diedAtMs: number;
}

/** Messages may be lost for this long after a node starts, or before a receiver leaves or crashes. */
const MARGIN_MS = 2_000;

/** Checks that messages between two processes arrive in order and at most once, and are lost only during faults. */
export class Mail {
  readonly #record: RunRecord;
  readonly #isRunning: (pid: Pid) => boolean;
  readonly #numbers = new Map<Pid, number>();
  readonly #latest = new Map<string, number>();
  readonly #delivered = new Set<string>();
  readonly #spared = new Set<string>();
  /** When each process last left each group. */
  readonly #leftAtMs = new Map<string, number>();
  readonly #sent = new Map<Pid, Sent[]>();
  /** The groups that the sender was in when it sent each message. */
  readonly #groupsThen = new Map<string, readonly string[]>();
  readonly #lastWords: LastWord[] = [];

  constructor(record: RunRecord, isRunning: (pid: Pid) => boolean) {
    this.#record = record;
    this.#isRunning = isRunning;
  }

  /** Creates the next numbered message from this process. */
  next(from: Pid): Said {
    const number = (this.#numbers.get(from) ?? 0) + 1;
    this.#numbers.set(from, number);
    return { from, number };
  }

  /** Records the sender's groups just before it sends a message. */
  sayFrom({ from, number }: Said, groups: readonly string[]): void {
    this.#groupsThen.set(`${from} ${number}`, groups);
  }

  /**
   * Checks causal order: without faults, a receiver already sees the groups that the sender joined before it sent the
   * message.
   */
  heardOn(node: ClusterNode, { from, number }: Said): void {
    const { nowMs } = this.#record.world;
    const names = [nodeOfPid(from), node.id].map(nameOfNode);
    if (!this.#isRunning(from) || this.isExcused(nodeOfPid(from), node.id, nowMs)) return;
    if (this.#record.wasDisturbed(nowMs - FAULT_EFFECT_MS, nowMs, names)) return;
    for (const group of this.#groupsThen.get(`${from} ${number}`) ?? []) {
      if (this.#leftAtMs.has(`${group} ${from}`)) continue;
      if (!node.groups.groupsOf(from).includes(group))
        this.#record.fail(
          "who hears a message knows what its sender wrote before",
          `that ${from} is in ${group}, on ${node.id}`,
        );
    }
  }

  /** Records that a sent message must reach this process. */
  expect({ from, number }: Said, to: Pid, group?: string): void {
    const sent = this.#sent.get(from) ?? [];
    this.#sent.set(from, sent);
    sent.push({ to, number, atMs: this.#record.world.nowMs, group });
  }

  hasHeard({ from, number }: Said, to: Pid): boolean {
    return this.#delivered.has(`${from} ${to} ${number}`);
  }

  /** Records that a published message must not reach this process. */
  spare({ from, number }: Said, to: Pid): void {
    this.#spared.add(`${from} ${to} ${number}`);
  }

  /** Records that a member left a group. Group messages in flight to it may be dropped. */
  left(group: string, pid: Pid): void {
    this.#leftAtMs.set(`${group} ${pid}`, this.#record.world.nowMs);
  }

  delivered(to: Pid, message: unknown, sender: Pid | undefined): Said | undefined {
    const record = this.#record;
    if (!isSaid(message)) {
      record.fail("messages come as they were sent", `${JSON.stringify(message)} to ${to}`);
      return undefined;
    }
    const { from, number } = message;
    record.observe(to, `hears ${number} of ${from}`);
    if (sender !== from) record.fail("messages tell who sent them", `${from} as ${sender}, to ${to}`);
    this.inOrder(message, to, false);
    const key = `${from} ${to} ${number}`;
    this.#delivered.add(key);
    if (this.#spared.has(key)) record.fail("who is spared hears nothing", `${number} of ${from}, to ${to}`);
    return message;
  }

  /**
   * Checks that a receiver gets a sender's messages in order, across sends, calls and broadcasts.
   *
   * @param mayRepeat the message may have the same number as the previous one
   */
  inOrder({ from, number }: Said, to: string, isAgain: boolean): void {
    const way = `${from} ${to}`;
    const latest = this.#latest.get(way) ?? 0;
    if (number < latest || (number === latest && !isAgain))
      this.#record.fail(
        "messages of a pair keep their order and come once",
        `${number} after ${latest}, ${way}`,
      );
    this.#latest.set(way, number);
  }

  /**
   * True if a fault could have lost a message sent between these nodes at this time. A disconnect of the sender or of
   * the whole bus does not count, because unconfirmed frames are resent after the reconnect.
   */
  isExcused(from: NodeId, to: NodeId, atMs: number): boolean {
    const record = this.#record;
    const [sender, receiver] = [record.members.get(from), record.members.get(to)];
    if (sender === undefined || receiver === undefined) return true;
    return (
      sender.state !== "running" ||
      record.diesSoonAfter(atMs) ||
      atMs < sender.startedAtMs + MARGIN_MS ||
      atMs < receiver.startedAtMs + MARGIN_MS ||
      record.wasDisturbed(
        atMs - FAULT_EFFECT_MS,
        atMs + FAULT_EFFECT_MS,
        [sender.name, receiver.name],
        sender.name,
      )
    );
  }

  /**
   * Collects the direct messages that this node's processes have sent so far.
   *
   * @returns a callback to call when they have been flushed and the node is about to crash
   */
  lastWords(node: NodeId): () => void {
    const said = [...this.#sent].flatMap(([from, sent]) =>
      nodeOfPid(from) === node
        ? sent.filter(({ group }) => group === undefined).map((each) => ({ ...each, from }))
        : [],
    );
    return () => {
      const diedAtMs = this.#record.world.nowMs;
      for (const each of said) {
        const to = nodeOfPid(each.to);
        if (!this.isExcused(node, to, each.atMs) && !this.#isGivenUpForNamesake(node, to))
          this.#lastWords.push({ ...each, diedAtMs });
      }
    };
  }

  /**
   * True if the receiver replaced the sender with a duplicate node of the same name, and has not yet rediscovered it.
   * The receiver ignores the sender's messages until a new handshake, so they are lost if the sender crashes first.
   */
  #isGivenUpForNamesake(from: NodeId, to: NodeId): boolean {
    const { members, namesakes, plan, world } = this.#record;
    const endedAtMs = namesakes.get(from);
    if (endedAtMs === undefined || world.nowMs > endedAtMs + rediscoveryDeadlineMs(plan)) return false;
    const known = members.get(to)?.node?.nodes() ?? [];
    return !known.some(({ id }) => id === from);
  }

  atRest(): void {
    for (const each of this.#lastWords) this.#outlives(each);
    for (const [from, sent] of this.#sent) {
      for (const each of sent) this.#look(from, each);
    }
  }

  #outlives({ atMs, diedAtMs, from, number, to }: LastWord): void {
    if (this.#delivered.has(`${from} ${to} ${number}`) || !this.#isRunning(to)) return;
    const record = this.#record;
    if (!record.wasDisturbed(diedAtMs, diedAtMs + MARGIN_MS, [nameOfNode(nodeOfPid(to))]))
      record.fail(
        "what was flushed outlives its node",
        `${number} of ${from} to ${to}, sent at ${atMs.toFixed(1)} ms`,
      );
  }

  #look(from: Pid, { to, number, atMs, group }: Sent): void {
    if (this.#delivered.has(`${from} ${to} ${number}`)) return;
    const record = this.#record;
    const excused =
      !this.#isRunning(to) ||
      (this.#leftAtMs.get(`${group} ${to}`) ?? -1) >= atMs - MARGIN_MS ||
      this.isExcused(nodeOfPid(from), nodeOfPid(to), atMs);
    if (excused) record.mark("a message was lost, with cause");
    else
      record.fail(
        "no message is lost when nothing goes wrong",
        `${number} of ${from} to ${to}, sent at ${atMs.toFixed(1)} ms by ${nameOfNode(nodeOfPid(from))}`,
      );
  }
}
