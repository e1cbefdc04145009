import type { Pid } from "../../../src/kernel/ids.ts";
import { fraction, type Random } from "../../../src/kernel/random.ts";
import { MachineCluster, type MachineNode } from "../../support/clusters/machine-cluster.ts";

const RACERS = ["a", "b", "c", "d", "e"];
/** The races for these names run concurrently, so their frames and claims interleave. */
const NAMES = ["n0", "n1", "n2", "n3", "n4", "n5", "n6", "n7"];
/** The most temporary nodes that exist at one time. */
const VISITORS = 2;
const MOST_HANDOVERS = 2;
const ANSWER_WITHIN_MS = 60_000;

/** The violations found in a run, and counts that show the run did enough to be meaningful. */
export interface RaceReport {
  readonly rounds: number;
  readonly transfers: number;
  readonly takeovers: number;
  readonly visits: number;
  /** Rounds without exactly one winner, and commands with a wrong result. */
  readonly faults: readonly string[];
  /** Times when a node saw a name as free although it was held. */
  readonly gaps: readonly string[];
  /** Times when a node showed a registration that it had already seen replaced. */
  readonly staleReads: readonly string[];
  readonly clashes: number;
  readonly exits: number;
  /** Nodes that a peer declared down, although they had not left. */
  readonly downs: readonly string[];
}

interface PendingRequest {
  readonly node: MachineNode;
  readonly request: number;
}

/** What one node has seen: each name's current registration, and the rank of the newest one seen so far. */
interface ReaderView {
  readonly now: Map<string, string>;
  readonly latest: Map<string, number>;
}

/** The current registration of a name. */
interface CurrentHolder {
  readonly pid: Pid;
  readonly revision: string;
  readonly node: MachineNode;
}

/**
 * Five nodes repeatedly race for names, while other nodes join and leave gracefully. Between two races a name is
 * transferred, taken over and released. The next race starts as soon as the release returns, so most nodes still see
 * the old holder. Every name is checked after every step of every node.
 */
export class NameRace {
  readonly cluster: MachineCluster;
  readonly #mostDelayMs: number;
  readonly #racers: readonly MachineNode[];
  readonly #pids: ReadonlyMap<MachineNode, readonly Pid[]>;
  readonly #random: Random;
  readonly #visitors: { node: MachineNode; leaving: number | undefined }[] = [];
  /** How each registration ended, by revision: the revision that replaced it, or "released". */
  readonly #ends = new Map<string, string>();
  readonly #faults: string[] = [];
  readonly #gaps: string[] = [];
  readonly #staleReads: string[] = [];
  readonly #ranks = new Map<string, number>();
  readonly #watched: MachineNode[] = [];
  #rounds = 0;
  #transfers = 0;
  #takeovers = 0;
  #visits = 0;

  constructor(seed: string, mostDelayMs: number) {
    this.#mostDelayMs = mostDelayMs;
    // Gives a new node time to discover all peers. Otherwise it starts alone, and meets them as if after a partition.
    const times = { discoveryMs: 5 * mostDelayMs };
    this.cluster = new MachineCluster({ seed, delayMs: [0.1, mostDelayMs], turnMs: [0, 3], times });
    this.#random = this.cluster.random.fork("race");
    this.#racers = this.cluster.startMany(RACERS);
    this.#pids = new Map(this.#racers.map((node) => [node, [node.spawn(), node.spawn()]]));
    for (const node of this.#racers) this.#watch(node);
    this.#joinOrLeave();
  }

  run(rounds: number): RaceReport {
    const lanes = NAMES.map((name) => ({ lane: this.#lane(name), isDue: (): boolean => true, sinceMs: 0 }));
    while (this.#rounds < rounds) {
      for (const each of lanes) {
        if (!each.isDue()) continue;
        each.isDue = each.lane.next().value;
        each.sinceMs = this.#nowMs;
      }
      this.cluster.clock.runNext();
      const stuck = lanes.findIndex(({ sinceMs }) => this.#nowMs - sinceMs > ANSWER_WITHIN_MS);
      if (stuck >= 0) throw new Error(`${NAMES[stuck]} is stuck since ${lanes[stuck]?.sinceMs} ms`);
    }
    return {
      rounds: this.#rounds,
      transfers: this.#transfers,
      takeovers: this.#takeovers,
      visits: this.#visits,
      faults: this.#faults,
      gaps: this.#gaps,
      staleReads: this.#staleReads,
      clashes: this.cluster.clashes.length,
      exits: this.#watched.reduce((sum, node) => sum + node.exits.length, 0),
      downs: this.#watched.flatMap((node) => node.nodeEvents.flatMap((event) => deathIn(event))),
    };
  }

  get #nowMs(): number {
    return this.cluster.clock.now().monotonicMs;
  }

  /** Runs one name's rounds in sequence. Yields the condition it waits for, so that names proceed independently. */
  *#lane(name: string): Generator<() => boolean, never> {
    for (;;) {
      let held = yield* this.#race(name);
      const handovers = Math.floor(this.#draw() * (MOST_HANDOVERS + 1));
      for (let count = 0; count < handovers && held !== undefined; count += 1)
        held = yield* this.#handOn(name, held);
      if (held !== undefined) yield* this.#release(name, held);
    }
  }

  /** All racing nodes register the name at about the same time. */
  *#race(name: string): Generator<() => boolean, CurrentHolder | undefined> {
    const asked: PendingRequest[] = [];
    for (const node of this.#racers) {
      this.cluster.clock.after(this.#draw() * this.#mostDelayMs, () => {
        asked.push({ node, request: node.register(name, this.#pick(this.#pids.get(node) ?? [])) });
      });
    }
    yield () => asked.length === this.#racers.length && asked.every(isAnswered);
    this.#rounds += 1;
    const answers = asked.map(takeAnswer);
    const won = answers.filter((answer) => answer.kind === "registration");
    const lost = answers.filter((answer) => answer.kind === "error" && answer.error.code === "NAME_TAKEN");
    if (won.length !== 1 || lost.length !== this.#racers.length - 1) {
      this.#faults.push(`${name}: ${won.length} won and ${lost.length} lost, in round ${this.#rounds}`);
    }
    return won[0] === undefined ? undefined : this.#heldAs(won[0].registration);
  }

  *#handOn(name: string, from: CurrentHolder): Generator<() => boolean, CurrentHolder | undefined> {
    const to = this.#pick([...this.#pids.values()].flat().filter((pid) => pid !== from.pid));
    const byTransfer = this.#draw() < 0.6;
    if (byTransfer) this.#transfers += 1;
    else this.#takeovers += 1;
    const node = this.#nodeThatSees(name, from);
    const asked = {
      node,
      request: byTransfer ? node.transfer(name, to) : node.register(name, to, { takeover: true }),
    };
    yield () => isAnswered(asked);
    const answer = takeAnswer(asked);
    if (answer.kind !== "registration" || answer.registration.pid !== to) {
      this.#faults.push(`${name}: was not handed to ${to}: ${JSON.stringify(answer)}`);
      return undefined;
    }
    this.#ends.set(from.revision, answer.registration.revision);
    return this.#heldAs(answer.registration);
  }

  *#release(name: string, held: CurrentHolder): Generator<() => boolean, void> {
    this.#ends.set(held.revision, "released");
    const node = this.#nodeThatSees(name, held);
    const asked = { node, request: node.unregister(name) };
    yield () => isAnswered(asked);
    const answer = takeAnswer(asked);
    if (answer.kind !== "flag" || !answer.value) this.#faults.push(`${name}: was not released`);
  }

  /** At random intervals, starts a temporary node, begins its leave, or stops it. */
  #joinOrLeave(): void {
    this.cluster.clock.after(5 + this.#draw() * 12 * this.#mostDelayMs, () => {
      const visitor = this.#visitors[Math.floor(this.#draw() * VISITORS)];
      if (visitor === undefined) {
        if (this.#visitors.length < VISITORS) this.#startVisitor();
      } else if (visitor.leaving === undefined) {
        if (visitor.node.ready)
          visitor.leaving = visitor.node.request((request) => ({ kind: "retire", request }));
      } else if (visitor.node.answers.has(visitor.leaving)) {
        visitor.node.leave();
        this.#visitors.splice(this.#visitors.indexOf(visitor), 1);
        this.#visits += 1;
      }
      this.#joinOrLeave();
    });
  }

  #startVisitor(): void {
    const node = this.cluster.start(`visitor-${this.#watched.length}`);
    this.#visitors.push({ node, leaving: undefined });
    this.#watch(node);
  }

  #watch(node: MachineNode): void {
    this.#watched.push(node);
    const seen: ReaderView = { now: new Map(), latest: new Map() };
    node.afterStep = () => {
      if (node.ready && !node.dead) this.#look(node, seen);
    };
  }

  #look(node: MachineNode, seen: ReaderView): void {
    const names = node.machine.names("default");
    for (const name of NAMES) {
      const revision = names?.whereis(name)?.revision;
      const before = seen.now.get(name);
      if (revision === before) continue;
      if (revision === undefined) seen.now.delete(name);
      else seen.now.set(name, revision);
      const latest = Math.max(seen.latest.get(name) ?? 0, this.#rankOf(before));
      seen.latest.set(name, latest);
      if (revision === undefined && before !== undefined && !this.#wasReleased(before)) {
        this.#gaps.push(`${node.id} sees nobody as ${name} after ${before}, at ${this.#nowMs} ms`);
      } else if (revision !== undefined && this.#rankOf(revision, latest) < latest) {
        this.#staleReads.push(`${node.id} sees ${revision} as ${name} again, at ${this.#nowMs} ms`);
      }
    }
  }

  /** Returns a registration's rank in the order of replies, or `otherwise` if it has no reply yet. */
  #rankOf(revision: string | undefined, otherwise = 0): number {
    return (revision === undefined ? undefined : this.#ranks.get(revision)) ?? otherwise;
  }

  /** Whether this registration, or a later one that it was transferred to, was released. */
  #wasReleased(revision: string): boolean {
    let end = this.#ends.get(revision);
    while (end !== undefined && end !== "released") end = this.#ends.get(end);
    return end === "released";
  }

  #nodeThatSees(name: string, held: CurrentHolder): MachineNode {
    const seeing = this.#racers.filter((node) => node.holder(name) === held.pid);
    return seeing.length === 0 ? held.node : this.#pick(seeing);
  }

  #heldAs(registration: {
    readonly pid: Pid;
    readonly revision: string;
    readonly node: string;
  }): CurrentHolder {
    const node = this.#racers.find(({ id }) => id === registration.node);
    if (node === undefined) throw new Error(`${registration.node} does not race`);
    this.#ranks.set(registration.revision, this.#ranks.size + 1);
    return { pid: registration.pid, revision: registration.revision, node };
  }

  #draw(): number {
    return fraction(this.#random);
  }

  #pick<T>(list: readonly T[]): T {
    return list[Math.floor(this.#draw() * list.length)] as T;
  }
}

function isAnswered({ node, request }: PendingRequest): boolean {
  return node.answers.has(request);
}

function takeAnswer({ node, request }: PendingRequest) {
  const answer = node.answers.get(request);
  if (answer === undefined) throw new Error("awaited, then not there");
  node.answers.delete(request);
  return answer;
}

function deathIn(event: MachineNode["nodeEvents"][number]): string[] {
  if (event.kind !== "down" || (event.reason.kind === "nodeDown" && event.reason.cause === "left")) return [];
  return [`${event.node.id}: ${JSON.stringify(event.reason)}`];
}
