import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { defineObject } from "../../../src/features/objects/define.ts";
import { createPubSub } from "../../../src/features/pubsub/create.ts";
import { defineService } from "../../../src/features/services/define.ts";
import { RollcallError } from "../../../src/kernel/errors/errors.ts";
import { type NodeId, nameOfNode } from "../../../src/kernel/ids.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { ContactHistory } from "../checking/contact-history.ts";
import { DurableObjectSimulation } from "../durable-objects/simulation.ts";
import { INVARIANT_QUEUE_ARRIVES, INVARIANT_RETRY_KEEPS_PLACE } from "./invariants.ts";
import type { Traffic } from "./plan.ts";

/** Longer than any run, so that a timeout never ends an operation. */
const WAIT = { timeoutMs: 120_000 };

/** What became of one command, call or message. */
export interface Operation {
  readonly id: number;
  readonly traffic: Traffic;
  readonly sender: NodeId;
  readonly receiver: NodeId;
  readonly atMs: number;
  effects: number;
  firstEffectAtMs?: number;
  repliedAtMs?: number;
  endedAtMs?: number;
  error?: RollcallError;
}

type Start = (operation: Operation) => unknown;

/** Without a count, a mailbox would hide a backlog that arrives all at once. */
const COUNTED = { mailbox: 10_000 };

/** A simulated cluster that counts the effects of each operation at its target. */
export class ReconnectSimulation extends DurableObjectSimulation {
  /** Indexed by their ids. */
  readonly operations: Operation[] = [];
  readonly contacts = new ContactHistory();

  protected override setUpNodeAfterJoining(_: NodeInstance, node: ClusterNode): void {
    const watch = async (): Promise<void> => {
      for await (const event of node.watchNodes()) {
        this.contacts.record(node.id, event, this.cluster.nowMs);
        if ("node" in event) this.recordEvent(nameOfNode(node.id), `sees ${event.kind} ${event.node.name}`);
      }
    };
    void watch();
  }

  /** Creates the traffic's own target, and schedules its operations. */
  schedule(traffic: Traffic): void {
    const firstId = this.operations.length;
    const { clock, nowMs } = this.cluster;
    const [sender, receiver] = [this.#node(traffic.node).id, this.#node(traffic.to).id];
    for (let index = 0; index < traffic.count; index += 1) {
      const atMs = traffic.atMs + index * traffic.everyMs;
      const batch = Array.from({ length: traffic.batchSize }, (_, offset) => {
        return { id: this.operations.length + offset, traffic, sender, receiver, atMs, effects: 0 };
      });
      this.operations.push(...batch);
      clock.after(atMs - nowMs, () => {
        this.recordEvent(`n${traffic.node}`, `starts ${traffic.kind} ${batch[0]?.id}`);
        for (const operation of batch) void this.#run(operation, start);
      });
    }
    const start = this.#createTarget(traffic, `target-${firstId}`, this.operations.slice(firstId));
  }

  async #run(operation: Operation, start: Start): Promise<void> {
    try {
      await start(operation);
    } catch (error) {
      if (!(error instanceof RollcallError)) throw error;
      operation.error = error;
    }
    operation.endedAtMs = this.cluster.nowMs;
    this.#trace(operation.traffic.node, operation, operation.error?.code ?? "returns");
  }

  #createTarget(traffic: Traffic, name: string, operations: readonly Operation[]): Start {
    const [sender, target] = [this.#node(traffic.node), this.#node(traffic.to)];
    switch (traffic.kind) {
      case "update":
      case "register":
      case "reregister":
      case "transfer":
      case "unregister": {
        const commands = new Map(operations.map((each) => [each, this.#prepareCommand(each)]));
        return (operation) => commands.get(operation)?.();
      }
      case "transferToCaller": {
        const transfers = new Map(operations.map((each) => [each, this.#prepareTransferToCaller(each)]));
        return (operation) => transfers.get(operation)?.();
      }
      case "send": {
        const { pid } = target.spawn(this.#newReceiver(), COUNTED);
        return ({ id }) => sender.send(pid, id);
      }
      case "broadcast": {
        const topics = createPubSub(sender);
        void createPubSub(target).subscribe(name, this.#newReceiver(), COUNTED);
        return ({ id }) => topics.broadcast(name, id);
      }
      case "call": {
        const { pid } = target.spawn((id) => this.#handleCall(id as number));
        return ({ id }) => sender.call(pid, id, WAIT);
      }
      case "serviceCall":
      case "read": {
        const method = (_: unknown, id: number) => this.#handleCall(id);
        const type = defineService(name, { calls: { serviceCall: method }, reads: { read: method } });
        const [service, kind] = [sender.service(type, WAIT), traffic.kind];
        target.serve(type);
        return ({ id }) => service[kind](id);
      }
      case "objectCall":
      case "objectCallWithId":
        return this.#createObject(traffic, name);
    }
  }

  #createObject({ kind, node, to }: Traffic, name: string): Start {
    const type = defineObject(name, {
      state: () => ({ ids: [] as number[] }),
      calls: {
        add: ({ state }, id: number) => {
          // A call with an id may run again if its change was not saved, so only the state counts.
          if (kind === "objectCallWithId" && !state.ids.includes(id)) this.#operation(id).effects = 0;
          const lastId = state.ids.at(-1) ?? -1;
          if (id < lastId)
            this.reportViolation(INVARIANT_RETRY_KEEPS_PLACE, `call ${id} ran after ${lastId}`);
          state.ids.push(id);
          return this.#handleCall(id);
        },
      },
    });
    this.#node(to).host(type, { store: this.store });
    return ({ id }) =>
      this.#node(node)
        .object(type, "key", kind === "objectCall" ? WAIT : { ...WAIT, id: `${id}` })
        .add(id);
  }

  /** Each command has its own name. The target undoes a change of holder at once, so that a second run would show. */
  #prepareCommand(operation: Operation): () => Promise<unknown> {
    const { kind, node, to } = operation.traffic;
    const [{ names }, target] = [this.#node(node), this.#node(to)];
    const name = `name-${operation.id}`;
    const [holder, successor] = [target.spawn().pid, target.spawn().pid];
    const restore = () =>
      kind === "register"
        ? target.names.unregister(name, WAIT)
        : target.names.reregister(name, holder, { ...WAIT, meta: 0 });
    const countEffects = async (): Promise<void> => {
      await restore();
      for await (const _ of target.names.watch(name)) {
        const { meta, pid } = target.names.whereis(name) ?? {};
        while (kind === "update" && operation.effects < Number(meta)) this.#recordEffect(operation);
        if (pid === (kind === "register" ? undefined : holder)) continue;
        this.#recordEffect(operation);
        await restore();
      }
    };
    void countEffects();
    if (kind === "update") return () => names.update(name, (count) => Number(count) + 1, WAIT);
    if (kind === "register" || kind === "reregister" || kind === "transfer")
      return () => names[kind](name, successor, WAIT);
    return () => names.unregister(name, WAIT);
  }

  /** The holder's node sends a second command back to the caller's node, and a disconnect can interrupt either. */
  #prepareTransferToCaller(operation: Operation): () => Promise<unknown> {
    const [caller, target] = [this.#node(operation.traffic.node), this.#node(operation.traffic.to)];
    const name = `name-${operation.id}`;
    const { pid } = caller.spawn();
    const countEffects = async (): Promise<void> => {
      const revisions = new Set<string>();
      await target.names.register(name, target.spawn());
      for await (const event of caller.names.watch(name)) {
        if ("registration" in event && event.registration.pid === pid)
          revisions.add(event.registration.revision);
        if (operation.effects < revisions.size) this.#recordEffect(operation);
      }
    };
    void countEffects();
    return () => caller.names.transfer(name, pid, WAIT);
  }

  /** Only the first call of a traffic is slow. The others queue behind it, if the target handles one at a time. */
  async #handleCall(id: number): Promise<void> {
    const operation = this.#operation(id);
    const { atMs, workMs } = operation.traffic;
    this.#recordEffect(operation);
    if (workMs > 0 && operation.atMs === atMs) await pause(this.cluster.clock, workMs);
    operation.repliedAtMs = this.cluster.nowMs;
  }

  #newReceiver(): (id: unknown) => void {
    let lastId = -1;
    return (received) => {
      const id = received as number;
      if (id < lastId) this.reportViolation(INVARIANT_QUEUE_ARRIVES, `message ${id} arrived after ${lastId}`);
      lastId = id;
      this.#recordEffect(this.#operation(id));
    };
  }

  #recordEffect(operation: Operation): void {
    operation.effects += 1;
    operation.firstEffectAtMs ??= this.cluster.nowMs;
    this.#trace(operation.traffic.to, operation, "takes effect");
  }

  #trace(node: number, { id, traffic }: Operation, what: string): void {
    // The messages of a backlog would fill the diagram.
    if (traffic.batchSize === 1) this.recordEvent(`n${node}`, `${traffic.kind} ${id}: ${what}`);
  }

  #operation(id: number): Operation {
    return this.operations[id] as Operation;
  }

  #node(index: number): ClusterNode {
    const node = this.cluster.at(`n${index}`)?.node;
    if (node === undefined) throw new Error(`n${index} has not started`);
    return node;
  }
}
