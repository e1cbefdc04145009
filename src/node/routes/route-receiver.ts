import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import { Value } from "../../kernel/values/value.ts";
import { DEFAULT_SCOPE } from "../../machine/scope-set.ts";
import { undelivered } from "../../runtime/calls/reply.ts";
import type { Delivery, Origin } from "../../runtime/processes/delivery.ts";
import type { LocalProcess } from "../../runtime/processes/process.ts";
import { USER } from "../../wire/frame.ts";
import { userMessages } from "../../wire/message-wire.ts";
import type { NodeCore } from "../core.ts";
import { nameOfKey } from "../strict/key.ts";
import type { Leases } from "../strict/leases.ts";
import type { NameSenders } from "./name-senders.ts";

/** A sender closes a refused route within a round trip. Only the routes of senders that died meanwhile stay until they are evicted. */
const MAX_REFUSED_ROUTES = 50_000;
const MAX_LEFT_NODES = 4_096;

type RouteId = Pick<Origin, "node" | "route">;

/** A call to the holder's node, which answers true once it has returned the route's messages. Earlier versions answer undefined. */
export interface CloseRequest {
  readonly kind: "closeRoute";
  readonly route: number;
  readonly serial: number;
}

export function isCloseRequest(request: unknown): request is CloseRequest {
  const { kind, route, serial } = looseFields<keyof CloseRequest>(request);
  return kind === "closeRoute" && Number.isSafeInteger(route) && Number.isSafeInteger(serial);
}

/** The holder's end of routes. It returns to their senders, in order, the messages that a process will not handle. */
export class RouteReceiver {
  readonly #core: NodeCore;
  readonly #leases: Leases | undefined;
  readonly #senders: NameSenders;
  readonly #refused = new Set<string>();
  readonly #stoppingJobs = new Set<LocalProcess>();
  readonly #leftNodes = new Set<NodeId>();

  constructor(core: NodeCore, leases: Leases | undefined, senders: NameSenders) {
    this.#core = core;
    this.#leases = leases;
    this.#senders = senders;
  }

  /** Like `ProcessTable.deliver`, but refuses a routed message at once if the process cannot handle it. */
  deliver(serial: number, delivery: Delivery): boolean {
    const { processes } = this.#core;
    const { origin, strictKey } = delivery;
    if (origin === undefined) return processes.deliver(serial, delivery);
    const process = processes.get(serial);
    if (process !== undefined && this.#accepts(process, origin, strictKey))
      processes.deliverTo(process, delivery);
    else {
      if (process !== undefined) this.#refuseRoute(process, origin);
      this.#giveBack(delivery);
    }
    return true;
  }

  /** Refuses a routed message that has left the mailbox, because the process has ended or lost the name. */
  refuse(process: LocalProcess, delivery: Delivery): void {
    this.#giveBack(delivery);
    if (process.alive && delivery.origin !== undefined) this.#refuseRoute(process, delivery.origin);
  }

  /**
   * Refuses all present and future routed messages for the process of a singleton.
   *
   * @param first a message that has left the mailbox, but has not begun
   */
  stopJob(process: LocalProcess, name: string, first: Delivery | undefined): void {
    if (process.alive) {
      this.#stoppingJobs.add(process);
      process.onEnd(() => this.#stoppingJobs.delete(process));
    }
    if (first !== undefined) this.#giveBack(first, name);
    for (const delivery of process.removeMessages(({ origin }) => origin !== undefined))
      this.#giveBack(delivery, name);
  }

  /** Called when the sender has sent its last message on a route. */
  closeRoute(node: NodeId, { route, serial }: CloseRequest): true {
    const process = this.#core.processes.get(serial);
    if (process !== undefined) this.#refuseRoute(process, { node, route });
    this.#refused.delete(keyOfOrigin({ node, route }));
    return true;
  }

  /** True if the senders can take back all messages of a process now, and the outbox has ample room for them. */
  canReturnAll(process: LocalProcess): boolean {
    const { limits, machine, outbox } = this.#core;
    let roomBytes = limits.outboundBytes / 2 - outbox.queuedBytes;
    for (const { bytes, origin } of process.messages()) {
      roomBytes -= bytes;
      if (
        roomBytes < 0 ||
        origin === undefined ||
        !machine.isUp(origin.node) ||
        machine.isSuspect(origin.node)
      )
        return false;
    }
    return true;
  }

  nodeLeft(node: NodeId): void {
    this.#leftNodes.add(node);
    evictOldest(this.#leftNodes, MAX_LEFT_NODES);
  }

  #accepts(process: LocalProcess, origin: Origin, strictKey: string | undefined): boolean {
    if (this.#stoppingJobs.size > 0 && this.#stoppingJobs.has(process)) return false;
    if (this.#refused.size > 0 && this.#refused.has(keyOfOrigin(origin))) return false;
    return strictKey === undefined || this.#leases?.isGrantedTo(process.pid, strictKey) === true;
  }

  #refuseRoute(process: LocalProcess, { node, route }: RouteId): void {
    const key = keyOfOrigin({ node, route });
    if (this.#refused.has(key)) return;
    this.#refused.add(key);
    evictOldest(this.#refused, MAX_REFUSED_ROUTES);
    for (const delivery of process.removeMessages(
      ({ origin }) => origin?.route === route && origin.node === node,
    ))
      this.#giveBack(delivery);
  }

  #giveBack(delivery: Delivery, jobName?: string): void {
    if (delivery.reply !== undefined) {
      delivery.reply.fail(undelivered(delivery));
      return;
    }
    try {
      if (this.#returnSend(delivery, jobName)) return;
    } catch (error) {
      // A queue is full, or the sender has a higher `limits.messageBytes`.
      this.#senders.warnOfLoss(error);
    }
    this.#core.counts.messages.undelivered += 1;
  }

  /** Returns false if the message is lost. */
  #returnSend({ from, message, origin, strictKey, trace }: Delivery, jobName: string | undefined): boolean {
    if (origin === undefined) return false;
    const { machine, outbox, self } = this.#core;
    const { node, route } = origin;
    const value = Value.encode(message, this.#core.message, "message");
    const span = trace?.context;
    if (node === self) this.#senders.takeBack(route, { value, from, span });
    else if (machine.isUp(node) && !this.#leftNodes.has(node)) {
      const returned = userMessages.encode({ kind: "returned", route, payload: value.bytes, from, span });
      outbox.checkRoom(USER, returned, node);
      outbox.sendTo(node, USER, returned);
    } else {
      // This node sends the message on only if its sender has left. One that is merely cut off may have sent later messages.
      const { name, scope } =
        strictKey === undefined ? { name: jobName, scope: DEFAULT_SCOPE } : nameOfKey(strictKey);
      if (name === undefined || !this.#leftNodes.has(node)) return false;
      this.#senders
        .of({ scope, name, isStrict: strictKey !== undefined })
        .send({ value, from: undefined, span });
    }
    return true;
  }
}

function keyOfOrigin({ node, route }: RouteId): string {
  return `${route} ${node}`;
}
