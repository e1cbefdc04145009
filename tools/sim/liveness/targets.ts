import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { defineObject } from "../../../src/features/objects/define.ts";
import { createPubSub } from "../../../src/features/pubsub/create.ts";
import { defineService } from "../../../src/features/services/define.ts";
import { pause, untilAborted } from "../../../src/kernel/time/clock.ts";
import { INVARIANT_RUNS_ONCE } from "./invariants.ts";
import { PEER, type Traffic } from "./plan.ts";
import type { LivenessSimulation } from "./simulation.ts";

const TIMEOUTS = { default: {}, long: { timeoutMs: 600_000 }, none: { timeoutMs: Number.POSITIVE_INFINITY } };
/** So low that the places of lost calls, if they are not freed, block the service. */
const SERVICE_CONCURRENCY = 2;
/** How long the rival holds a contended lock each time. */
const HOLD_MS = 600;

/** One operation that is ready to start. */
export interface Action {
  readonly start: () => unknown;
  /** Runs first, with a deadline of its own. */
  readonly before?: () => Promise<unknown>;
  /** Whether its effect shows on this node. */
  readonly shows?: (node: ClusterNode) => boolean;
  /** Whether its message has arrived. */
  readonly hasArrived?: () => boolean;
}

/** The processes, names, services and objects that one traffic works on. Each traffic has its own. */
export class Target {
  readonly #world: LivenessSimulation;
  readonly #traffic: Traffic;
  readonly #name: string;
  readonly #caller: ClusterNode;
  readonly #callee: ClusterNode;
  readonly #wait: { readonly timeoutMs?: number };
  readonly #handled = new Set<unknown>();

  constructor(world: LivenessSimulation, traffic: Traffic, name: string) {
    this.#world = world;
    this.#traffic = traffic;
    this.#name = name;
    this.#caller = world.node(traffic.node);
    this.#callee = world.node(traffic.to);
    this.#wait = TIMEOUTS[traffic.timeout];
  }

  async prepare(): Promise<Action[]> {
    const { count, kind } = this.#traffic;
    const ids = Array.from({ length: count }, (_, id) => id);
    const send = await this.#prepareReceiver();
    if (send === undefined) return Promise.all(ids.map((id) => this.#prepareCommand(`${this.#name}-${id}`)));
    const hasArrived = (id: number) => () => kind === "read" || this.#handled.has(id);
    return ids.map((id) => ({ start: () => send(id), hasArrived: hasArrived(id) }));
  }

  readonly #handle = (id: unknown): void => {
    if (this.#handled.has(id))
      this.#world.reportViolation(
        INVARIANT_RUNS_ONCE,
        `${this.#traffic.kind} ${id} of ${this.#name} runs again`,
      );
    this.#handled.add(id);
  };

  /** Returns the function that sends a message or makes a call, if the traffic is of such a kind. */
  async #prepareReceiver(): Promise<((id: number) => unknown) | undefined> {
    const [caller, callee, name, wait] = [this.#caller, this.#callee, this.#name, this.#wait];
    const { kind } = this.#traffic;
    const { pid } = callee.spawn(this.#handle);
    switch (kind) {
      case "send":
        return (id) => {
          caller.send(pid, id);
          return caller.flushed(wait);
        };
      case "publish":
        await callee.groups.join(name, pid);
        return (id) => caller.groups.publish(name, id);
      case "broadcast": {
        const topics = createPubSub(caller);
        await createPubSub(callee).subscribe(name, this.#handle);
        return (id) => topics.broadcast(name, id);
      }
      case "call":
        return (id) => caller.call(pid, id, wait);
      case "strictCall":
        await callee.strictNames.register(name, pid);
        return (id) => caller.call({ strictName: name }, id, wait);
      case "singletonCall":
        callee.singleton(name, () => ({ handle: this.#handle }));
        return (id) => caller.call({ name }, id, wait);
      case "serviceCall":
      case "read":
      case "stream":
        return this.#prepareService(kind);
      case "objectCall":
      case "strictObjectCall":
      case "objectWatch":
        return this.#prepareObject(kind);
      default:
        return undefined;
    }
  }

  #prepareService(kind: "serviceCall" | "read" | "stream"): (id: number) => unknown {
    const handle = this.#handle;
    const type = defineService(this.#name, {
      calls: { serviceCall: (_, id: number) => handle(id) },
      reads: { read: (_, id: number) => id },
      streams: {
        async *stream(_, id: number) {
          yield* [1, 2, 3];
          handle(id);
        },
      },
    });
    this.#callee.serve(type, { concurrency: SERVICE_CONCURRENCY });
    const service = this.#caller.service(type, this.#wait);
    if (kind !== "stream") return (id) => service[kind](id);
    return async (id) => {
      for await (const _ of service.stream(id));
    };
  }

  #prepareObject(kind: "objectCall" | "strictObjectCall" | "objectWatch"): (id: number) => unknown {
    const type = defineObject(this.#name, {
      state: () => ({ ids: [] as number[] }),
      strict: kind === "strictObjectCall",
      calls: {
        add: ({ state }, id: number) => {
          this.#handle(id);
          state.ids.push(id);
        },
      },
      reads: { ids: (state) => state.ids },
    });
    const { to } = this.#traffic;
    this.#callee.host(type, { store: this.#world.storeOf(to) });
    if (kind !== "objectWatch") return (id) => this.#caller.object(type, "key", this.#wait).add(id);
    return async (id) => {
      const watch = this.#caller.watch(type, "key", "ids");
      void this.#world.turnOf(to).then(() => this.#callee.object(type, "key", TIMEOUTS.none).add(id));
      for await (const { value } of watch) if (value?.includes(id) === true) return;
    };
  }

  async #prepareCommand(name: string): Promise<Action> {
    const [{ groups, names, strictNames }, callee, wait] = [this.#caller, this.#callee, this.#wait];
    const { kind, to } = this.#traffic;
    const [own, theirs] = [this.#caller.spawn().pid, callee.spawn()];
    const isHeldBy = (pid: unknown) => (node: ClusterNode) => node.names.whereis(name)?.pid === pid;
    const hasMembers = (count: number) => (node: ClusterNode) => node.groups.members(name).length === count;
    switch (kind) {
      case "register":
        return { start: () => names.register(name, own, wait), shows: isHeldBy(own) };
      case "reregister":
      case "transfer":
        await callee.names.register(name, theirs);
        return { start: () => names[kind](name, own, wait), shows: isHeldBy(own) };
      case "unregister":
        await callee.names.register(name, theirs);
        return { start: () => names.unregister(name, wait), shows: isHeldBy(undefined) };
      case "update":
        await callee.names.register(name, theirs, { meta: 0 });
        return {
          start: () => names.update(name, (count) => Number(count) + 1, wait),
          shows: (node) => node.names.whereis(name)?.meta === 1,
        };
      case "join":
        return { start: () => groups.join(name, own), shows: hasMembers(1) };
      case "leave":
        await groups.join(name, own);
        return { start: () => groups.leave(name, own), shows: hasMembers(0) };
      case "settled":
        return { start: () => this.#caller.settled(wait) };
      case "monitor":
        return {
          start: () => {
            void this.#world.turnOf(to).then(() => theirs.exit());
            return this.#caller.monitor(theirs.pid).down;
          },
        };
      case "cancel":
        return this.#prepareCancellation(name);
      case "strictRegister":
        return { start: async () => (await strictNames.register(name, own, wait)).release() };
      case "lookup":
        await callee.strictNames.register(name, theirs);
        return {
          start: async () => {
            const holder = await strictNames.lookup(name, wait);
            if (holder?.pid !== theirs.pid) throw new Error(`lookup finds ${holder?.pid} for ${name}`);
          },
        };
      case "lock":
        return { start: () => strictNames.withLock(name, () => {}, wait) };
      case "contendedLock":
        return this.#prepareContendedLock(name);
      default:
        throw new Error(`${kind} is not a command`);
    }
  }

  /** Starts a call whose handler waits for its signal. The operation is to cancel it. */
  #prepareCancellation(name: string): Action {
    let isCancelled = false;
    const hang = async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
      await untilAborted(signal);
      isCancelled = true;
    };
    const type = defineService(name, { calls: { hang } });
    const controller = new AbortController();
    this.#callee.serve(type);
    const call = this.#caller.service(type, { ...TIMEOUTS.none, signal: controller.signal }).hang();
    call.catch(() => {});
    return { start: () => controller.abort(), shows: () => isCancelled };
  }

  /** Rivals take the lock again and again, until the caller has had it. */
  #prepareContendedLock(name: string): Action {
    const world = this.#world;
    const { node, rivals: count = 1, to } = this.#traffic;
    const third = PEER - node - to;
    const rivals = Array.from({ length: count }, (_, index) => (index % 2 === 0 ? to : third));
    let holder: number | undefined;
    let isOver = false;
    const hold = async (index: number, ms: number): Promise<void> => {
      if (holder !== undefined) world.reportViolation(INVARIANT_RUNS_ONCE, `two nodes hold ${name}`);
      holder = index;
      if (ms > 0) await pause(world.clockOf(index), ms);
      holder = undefined;
    };
    const compete = async (rival: number, onHeld: () => void): Promise<void> => {
      const turn = (): Promise<void> => {
        onHeld();
        return hold(rival, HOLD_MS);
      };
      await world.turnOf(rival);
      while (!isOver) await world.node(rival).strictNames.withLock(name, turn, TIMEOUTS.none);
    };
    return {
      before: () =>
        new Promise<void>((onHeld) => {
          for (const rival of rivals) void compete(rival, onHeld);
        }),
      start: async () => {
        try {
          await this.#caller.strictNames.withLock(name, () => hold(node, 0), this.#wait);
        } finally {
          isOver = true;
        }
      },
    };
  }
}
