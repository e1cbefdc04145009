import { makeIncarnation, makeNodeId, type NodeId, type Pid } from "../../../src/kernel/ids.ts";
import { Value } from "../../../src/kernel/values/value.ts";
import { type Packet, ScopeNode } from "./scope-node.ts";

type NameKind = "register" | "takeOver" | "transfer";

/** An action of a process, or of one node's clock or conflict resolver. */
type Command =
  | { readonly kind: NameKind; readonly node: number; readonly name: number; readonly pid: number }
  | { readonly kind: "unregister"; readonly node: number; readonly name: number }
  | { readonly kind: "join" | "leave"; readonly node: number; readonly group: number; readonly pid: number }
  | { readonly kind: "exit" | "beat" | "resolve"; readonly node: number; readonly pid: number };

/** One event of a test script. Numbers select among the existing items, so every script is valid, even after shrinking. */
export type ScriptEvent =
  | Command
  | { readonly kind: "restart"; readonly node: number }
  | { readonly kind: "deliver" | "lose"; readonly link: number; readonly count: number }
  /** Delivers a reply to a request for missing log entries twice in a row. */
  | { readonly kind: "repeat"; readonly link: number }
  | { readonly kind: "giveUp" | "greet"; readonly node: number; readonly other: number }
  | { readonly kind: "tick"; readonly ms: number }
  /** Joins so many groups at once that their snapshot needs several messages. */
  | { readonly kind: "joinMany"; readonly node: number; readonly count: number };

export const NODES = 3;
export const NAMES = ["x", "y", "z"];
export const GROUPS = ["g", "h"];
const PROCESSES = 2;
const ROUND_MS = 310;
/** Enough rounds to outlast the longest retry delay. */
const ROUNDS = 120;
const ROUNDS_AFTER = 8;

/** One node's tables, in a form that can be compared. */
export interface Tables {
  readonly names: Readonly<Record<string, string | undefined>>;
  readonly groups: Readonly<Record<string, readonly string[]>>;
  readonly logs: Readonly<Record<string, string>>;
}

/**
 * A few scope state machines and the messages in flight between them. Each link is FIFO; there is no order across
 * links.
 */
export class ScopeCluster {
  nodes: ScopeNode[] = [];
  readonly #links = new Map<string, { readonly from: NodeId; readonly to: NodeId; packets: Packet[] }>();
  readonly #dead: NodeId[] = [];
  #nowMs = 1_000;
  #started = 0;

  constructor() {
    for (let index = 0; index < NODES; index += 1) this.nodes.push(this.#start(index));
    this.#round();
    this.#round();
    if (!this.nodes.every((node) => node.mayRegister)) throw new Error("the nodes did not join each other");
  }

  applyEvent(event: ScriptEvent): void {
    switch (event.kind) {
      case "deliver":
      case "lose":
        this.#take(event.link, event.count, event.kind === "deliver");
        return;
      case "repeat": {
        const packets = this.#link(event.link)?.packets;
        const [first] = packets ?? [];
        if (first?.kind === "messages" && first.isRepair) packets?.unshift(first);
        return;
      }
      case "tick":
        this.#nowMs += event.ms;
        for (const node of this.nodes) node.tick();
        return;
      case "giveUp": {
        const others = [...this.nodes.map(({ id }) => id), ...this.#dead];
        const other = others[event.other % others.length];
        if (other !== undefined) this.#node(event.node).giveUp(other);
        return;
      }
      case "greet":
        if (event.node % NODES !== event.other % NODES)
          this.#node(event.node).greet(this.#node(event.other).id);
        return;
      case "restart":
        this.#restart(event.node % NODES);
        return;
      case "joinMany": {
        const node = this.#node(event.node);
        const [pid] = node.pids;
        for (let index = 0; index < event.count && pid !== undefined; index += 1)
          node.join(`many-${index}`, pid);
        return;
      }
      default:
        this.#command(event);
    }
  }

  /** Repairs all faults: connects all nodes, delivers all messages and resolves all conflicts, until nothing changes. */
  repairAndSettle(): void {
    for (let round = 0; round < ROUNDS && !this.isAtRest(); round += 1) this.#round();
    for (let round = 0; round < ROUNDS_AFTER; round += 1) this.#round();
  }

  isAtRest(): boolean {
    const [first, ...others] = this.nodes.map((node) => JSON.stringify(this.tablesOf(node)));
    return others.every((tables) => tables === first) && this.openWork().length === 0;
  }

  openWork(): string[] {
    return this.nodes.flatMap((node) => {
      const { claims, dockets, decisions, requests } = node.scope.names.sizes;
      const open = claims + dockets + decisions + requests + node.unanswered + node.unresolved.length;
      return open === 0 ? [] : [`${node.id}: ${JSON.stringify({ claims, dockets, decisions, requests })}`];
    });
  }

  tablesOf(node: ScopeNode): Tables {
    const { groups, names } = node.scope;
    const ids = this.nodes.map(({ id }) => id);
    return {
      names: Object.fromEntries(NAMES.map((name) => [name, names.table.whereis(name)?.revision])),
      groups: Object.fromEntries(
        GROUPS.map((group) => [
          group,
          groups
            .members(group)
            .map((member) => `${member.pid} × ${member.joins}`)
            .sort(),
        ]),
      ),
      logs: Object.fromEntries(
        ids.map((id) => [id, `${node.scope.log.positionOf(id)} ${node.scope.digestOf(id)}`]),
      ),
    };
  }

  /** The expected groups, computed from the joins and leaves of each node's processes. */
  trueGroups(): Tables["groups"] {
    return Object.fromEntries(
      GROUPS.map((group) => [
        group,
        this.nodes
          .flatMap((node) => [...(node.joined.get(group) ?? [])].map(([pid, joins]) => `${pid} × ${joins}`))
          .sort(),
      ]),
    );
  }

  isAlive(pid: Pid): boolean {
    return this.nodes.some((node) => node.pids.includes(pid));
  }

  #command(event: Command): void {
    const node = this.#node(event.node);
    switch (event.kind) {
      case "register":
      case "takeOver":
      case "transfer":
      case "unregister":
        if (node.mayRegister) this.#commandNames(node, event);
        return;
      case "join":
      case "leave": {
        const pid = node.pids[event.pid % node.pids.length];
        const group = GROUPS[event.group % GROUPS.length];
        if (pid !== undefined && group !== undefined) node[event.kind](group, pid);
        return;
      }
      case "exit": {
        const pid = node.pids[event.pid % node.pids.length];
        if (pid !== undefined) node.exit(pid);
        node.spawn();
        return;
      }
      case "beat":
        node.beat();
        return;
      case "resolve":
        node.resolveOne();
        return;
    }
  }

  #commandNames(node: ScopeNode, event: Extract<Command, { kind: NameKind | "unregister" }>): void {
    const name = NAMES[event.name % NAMES.length] ?? "x";
    if (event.kind === "unregister") {
      node.command((request) => ({ kind: "unregister", request, name, pid: undefined }));
      return;
    }
    const pids = this.nodes.flatMap((one) => one.pids);
    const pid = pids[event.pid % pids.length];
    if (pid === undefined) return;
    node.command((request) => {
      if (event.kind === "transfer") return { kind: "transfer", request, name, to: pid };
      const takeover = event.kind === "takeOver";
      return { kind: "register", request, name, pid, meta: Value.undefined, takeover, resolver: 0 };
    });
  }

  #start(index: number): ScopeNode {
    this.#started += 1;
    const id = makeNodeId(`n${index}`, makeIncarnation(this.#started, [index, this.#started]));
    const node: ScopeNode = new ScopeNode(id, {
      nowMs: () => this.#nowMs,
      post: (to, packet) => this.#post(id, to, packet),
      postToAll: (packet) => {
        for (const other of this.nodes) if (other.id !== id) this.#post(id, other.id, packet);
      },
    });
    for (let process = 0; process < PROCESSES; process += 1) node.spawn();
    return node;
  }

  /** Kills and restarts a node. Messages it had sent still arrive, but messages sent to it are lost. */
  #restart(index: number): void {
    const killed = this.#node(index);
    for (const link of this.#links.values()) if (link.to === killed.id) link.packets = [];
    this.#dead.push(killed.id);
    this.nodes[index] = this.#start(index);
  }

  #round(): void {
    this.#nowMs += ROUND_MS;
    const ids = this.nodes.map(({ id }) => id);
    for (const node of this.nodes) {
      for (const id of this.#dead) node.giveUp(id);
      for (const id of ids) if (id !== node.id) node.greet(id);
      while (node.unresolved.length > 0) node.resolveOne();
      node.beat();
      node.tick();
    }
    for (const [key, link] of this.#links) {
      if (!ids.includes(link.from) || !ids.includes(link.to)) this.#links.delete(key);
    }
    for (let moved = true; moved; ) {
      moved = false;
      for (let link = 0; link < this.#links.size; link += 1) moved = this.#take(link, 1, true) || moved;
    }
  }

  #post(from: NodeId, to: NodeId, packet: Packet): void {
    const key = `${from}>${to}`;
    const link = this.#links.get(key) ?? { from, to, packets: [] };
    this.#links.set(key, link);
    link.packets.push(packet);
  }

  #take(index: number, count: number, arrives: boolean): boolean {
    const link = this.#link(index);
    const packets = link?.packets.splice(0, count) ?? [];
    const to = this.nodes.find(({ id }) => id === link?.to);
    if (link !== undefined && arrives) for (const packet of packets) to?.receive(link.from, packet);
    return packets.length > 0;
  }

  #link(index: number): { readonly from: NodeId; readonly to: NodeId; packets: Packet[] } | undefined {
    return [...this.#links.values()][index % this.#links.size];
  }

  #node(index: number): ScopeNode {
    return this.nodes[index % NODES] as ScopeNode;
  }
}
