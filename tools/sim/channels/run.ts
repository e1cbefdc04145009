import type { Tracer } from "../machine/trace-lines.ts";
import type { ObjectFaults } from "../objects/faults.ts";
import type { ObjectFault } from "../objects/plan.ts";
import { runWorld } from "../objects/run.ts";
import type { RunResult } from "../run.ts";
import { Client } from "./client.ts";
import { type ChannelOperation, type ChannelPlan, CLIENTS, NODES } from "./plan.ts";
import { CLEANED_UP, CURRENT, SHARED } from "./rules.ts";
import { BOARD_IDLE_MS, ChannelWorld } from "./world.ts";

const TICK_MS = 200;
const CURRENT_MS = 2_000;
/** How long it takes to notice a crash, and a lost message. */
const CRASH_MS = 3_000;
const LOSS_MS = 15_000;
const STORM_CLIENTS = 20;
/** The timers of an idle node, including those of a log that it owns. */
const TIMERS = 8;

/** Runs one plan on real nodes. One at a time in an OS process, because it replaces real time. */
export function runChannels(plan: ChannelPlan, tell?: Tracer): Promise<RunResult> {
  return runWorld(new ChannelWorld(plan, tell), (world, faults) => new ChannelRun(world).play(faults));
}

class ChannelRun {
  readonly #world: ChannelWorld;
  readonly #clients: readonly Client[];
  /** The node that each client prefers, and when it connects again. */
  readonly #next = new Map<Client, { readonly node: number; readonly atMs: number }>();
  #restedAtMs = Number.POSITIVE_INFINITY;

  constructor(world: ChannelWorld) {
    this.#world = world;
    this.#clients = Array.from({ length: CLIENTS }, (_, index) => new Client(world, `c${index}`));
    for (const [node, client] of this.#clients.entries()) this.#next.set(client, { node, atMs: 0 });
  }

  async play(faults: ObjectFaults): Promise<void> {
    const world = this.#world;
    const { nodes, settings } = world;
    for (let place = 0; place < NODES; place += 1) void world.start(place);
    for (const operation of settings.operations) nodes.clock.after(operation.atMs, () => this.#do(operation));
    for (const fault of settings.faults) nodes.clock.after(fault.atMs, () => void faults.inject(fault));
    await this.#runFor(settings.restAtMs);
    faults.endAll();
    const mayLose = settings.faults.some(({ kind }) => kind !== "drain" && kind !== "crash");
    await this.#runFor((mayLose ? LOSS_MS : CRASH_MS) + CURRENT_MS);
    this.#restedAtMs = nodes.nowMs;
    // An owner that was never told of a split finds out at its next save.
    for (const server of world.servers) void world.broadcast(server);
    for (const client of this.#clients) client.call();
    await this.#runFor(CURRENT_MS + 3 * TICK_MS);
    this.#checkCurrent();
    if (new Set(this.#clients.map(({ cursor, entries }) => `${cursor} ${entries}`)).size > 1)
      world.fail(CURRENT, "the clients differ in the end");
    for (const client of this.#clients) client.checkCalls();
    await this.#storm();
    await this.#leave();
  }

  async #runFor(ms: number): Promise<void> {
    const { nodes, settings } = this.#world;
    for (let leftMs = ms; leftMs > 0; leftMs -= TICK_MS) {
      await nodes.runFor(Math.min(TICK_MS, leftMs));
      for (const client of this.#clients) this.#reconnect(client);
      if (!settings.faults.some((fault) => this.#mayDelay(fault))) this.#checkCurrent();
    }
  }

  #do(operation: ChannelOperation): void {
    const { nodes, servers } = this.#world;
    if (operation.kind === "broadcast") {
      const server = servers.find(({ member }) => member.name === `n${operation.node}`);
      for (let sent = 0; sent < operation.count; sent += 1)
        server?.member.clock.after(0, () => void this.#world.broadcast(server));
      return;
    }
    const client = this.#clients[operation.client] as Client;
    if (operation.kind === "call") for (let sent = 0; sent < operation.count; sent += 1) client.call();
    else if (operation.kind === "repeat") client.repeat();
    else {
      client.disconnect();
      this.#next.set(client, { node: operation.node, atMs: nodes.nowMs + operation.afterMs });
      nodes.clock.after(operation.afterMs, () => this.#reconnect(client));
    }
  }

  #reconnect(client: Client): void {
    const { nodes, servers } = this.#world;
    const { atMs = 0, node = 0 } = this.#next.get(client) ?? {};
    if (
      client.connection?.server.member.state === "running" ||
      nodes.nowMs < Math.min(atMs, this.#restedAtMs)
    )
      return;
    const server = servers.find(({ member }) => member.name === `n${node % NODES}`) ?? servers[0];
    if (server === undefined) client.disconnect();
    else client.connect(server);
  }

  /** True if clients may lag now because of the fault. A drain is no excuse. */
  #mayDelay(fault: ObjectFault): boolean {
    const { maySplit, nodes, settings } = this.#world;
    const isLeaving = fault.kind === "crash" || fault.kind === "drain";
    const sinceMs = nodes.nowMs - fault.atMs - CURRENT_MS;
    if (nodes.nowMs < fault.atMs) return false;
    // If the other side of a split ends before the heal, the former owner is not told.
    if (isLeaving && maySplit) return true;
    if (isLeaving) return fault.kind === "crash" && sinceMs < CRASH_MS;
    return sinceMs < Math.min(fault.forMs, settings.restAtMs - fault.atMs) + LOSS_MS;
  }

  #checkCurrent(): void {
    const world = this.#world;
    const { isDurable, maySplit, nodes } = world;
    const dueMs = nodes.nowMs - CURRENT_MS;
    // Without a store, the losing side of a split loses its messages, and a crash loses the board.
    const [callsFromMs, messagesFromMs] = [isDurable, isDurable || !maySplit].map((isKept) =>
      isKept ? 0 : this.#restedAtMs,
    ) as [number, number];
    const checkBoard = (who: string, isLive: boolean, entries: readonly string[]): void => {
      const shown = new Set(entries);
      const missing = world.calls.find(
        ({ atMs, sentMs, text }) => sentMs >= callsFromMs && atMs < dueMs && !shown.has(text),
      );
      if (!isLive || missing) world.fail(CURRENT, `${who} ${isLive ? `lacks ${missing?.text}` : "is stale"}`);
    };
    for (const { member, watch } of world.servers) {
      const { status, value = [] } = watch.current;
      if (member.startedAtMs < dueMs) checkBoard(`the watch of ${member.name}`, status === "live", value);
    }
    for (const { connection, entries, isLive, messages, name, resetAtMs } of this.#clients) {
      if (connection === undefined || connection.atMs > dueMs) continue;
      checkBoard(name, isLive, entries);
      const missing = world.broadcasts.find(
        ({ atMs, sentMs, text }) =>
          sentMs > Math.max(resetAtMs, messagesFromMs) && atMs < dueMs && !messages.has(text),
      );
      if (missing !== undefined) world.fail(CURRENT, `${name} lacks ${missing.text}`);
    }
  }

  /** Many clients with an unknown cursor join one node at once. */
  async #storm(): Promise<void> {
    const world = this.#world;
    const { work } = world;
    const server = this.#clients[0]?.connection?.server;
    if (server === undefined) throw world.fail(CURRENT, "no node is running");
    const crowd = Array.from({ length: STORM_CLIENTS }, (_, index) => new Client(world, `s${index}`));
    for (const client of crowd) {
      client.cursor = "";
      client.connect(server);
    }
    await world.nodes.runFor(TICK_MS);
    if (crowd.some(({ cursor, isLive }) => cursor === "" || !isLive)) world.fail(CURRENT, "after a storm");
    const { watches } = server.node.stats().objects;
    if (world.work > work + STORM_CLIENTS / 4 || watches > 2)
      world.fail(SHARED, `${world.work - work} reads and ${watches} watches`);
    for (const client of crowd) client.disconnect();
  }

  async #leave(): Promise<void> {
    const { nodes, servers, settings } = this.#world;
    for (const client of this.#clients) client.disconnect();
    for (const { watch } of servers) await watch.return();
    await nodes.runFor(3 * BOARD_IDLE_MS);
    const left = servers.map(({ history, live, node }) => {
      const { objects, pendingCalls } = node.stats();
      return { open: history.size + live.size + objects.watches + pendingCalls, active: objects.active };
    });
    // The log stays for `historyMs`, and a board without a store forever.
    const active = left.reduce((sum, each) => sum + each.active, 0) - (settings.isStored ? 1 : 2);
    if (left.some(({ open }) => open > 0) || active > 0 || nodes.clock.pending > TIMERS * servers.length)
      this.#world.fail(CLEANED_UP, `${JSON.stringify(left)}, ${nodes.clock.pending} timers`);
  }
}
