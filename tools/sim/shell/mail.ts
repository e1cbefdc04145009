import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { type NodeId, nameOfNode, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import { FAULT_EFFECT_MS, rediscoveryDeadlineMs } from "../time-bounds.ts";
import type { RunRecord } from "./record.ts";
import { isSaid, type Said } from "./said.ts";

interface Sent {
  readonly to: Pid;
  readonly number: number;
  readonly atMs: number;
  /** It was for the members of this group. */
  readonly group: string | undefined;
}

/** What the bus had when its node died. */
interface LastWord extends Sent {
  readonly from: Pid;
  readonly diedAtMs: number;
}

/** How long after two nodes have found each other, or before one of them has ended, a message may go astray. */
const MARGIN_MS = 2_000;

/** Messages between a pair are never reordered, come once, and are lost only where something went wrong. */
export class Mail {
  readonly #record: RunRecord;
  readonly #isRunning: (pid: Pid) => boolean;
  readonly #numbers = new Map<Pid, number>();
  readonly #latest = new Map<string, number>();
  readonly #delivered = new Set<string>();
  readonly #spared = new Set<string>();
  /** When a process was last made to leave a group. */
  readonly #leftAtMs = new Map<string, number>();
  readonly #sent = new Map<Pid, Sent[]>();
  /** The groups that a process was in when it said something. */
  readonly #groupsThen = new Map<string, readonly string[]>();
  readonly #lastWords: LastWord[] = [];

  constructor(record: RunRecord, isRunning: (pid: Pid) => boolean) {
    this.#record = record;
    this.#isRunning = isRunning;
  }

  /** The next thing that this process says. */
  next(from: Pid): Said {
    const number = (this.#numbers.get(from) ?? 0) + 1;
    this.#numbers.set(from, number);
    return { from, number };
  }

  /** It is about to be said by a process that is in these groups. */
  sayFrom({ from, number }: Said, groups: readonly string[]): void {
    this.#groupsThen.set(`${from} ${number}`, groups);
  }

  /** Whoever hears a message finds in its own tables what its sender wrote before, if the two were never parted. */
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

  /** It was taken, for this one. */
  expect({ from, number }: Said, to: Pid, group?: string): void {
    const sent = this.#sent.get(from) ?? [];
    this.#sent.set(from, sent);
    sent.push({ to, number, atMs: this.#record.world.nowMs, group });
  }

  hasHeard({ from, number }: Said, to: Pid): boolean {
    return this.#delivered.has(`${from} ${to} ${number}`);
  }

  /** It was taken, but not for this one. */
  spare({ from, number }: Said, to: Pid): void {
    this.#spared.add(`${from} ${to} ${number}`);
  }

  /** A member left: what was under way to it as one is for nobody. */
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
   * Looks at the order in which one hears another, however it was said.
   *
   * @param isAgain it may have been the last before, too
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
   * Whether what was said then, between these nodes, may have been lost. That its sender had no connection, or nobody had, is no
   * excuse: what the bus has not confirmed goes once more when it is back.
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
   * What the processes of this node have said so far, each to another one.
   *
   * @returns to be called when the bus has it, and the node dies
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
   * Whether the receiver has taken a second node of this name for the successor of the first, and has not had the time to meet that
   * again. The bus may have what the first says, but it is heard only when the first has answered a greeting, and it dies before.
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
