import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { isNodeId, type NodeId } from "../../kernel/ids.ts";
import type { LeaseMessage } from "../../machine/lease-messages.ts";
import { clusterMessages } from "../../machine/protocol.ts";
import { STATE } from "../../wire/frame.ts";
import type { NodeCore } from "../core.ts";
import type { LeaseDriver, OwnerEffect } from "./driver.ts";
import { keyOf, nameOfKey } from "./key.ts";
import { MAX_PENDING_QUESTIONS } from "./limits.ts";

/** Carries the quorum machine's messages to and from other nodes: questions to a possible holder, and a waiter's turn. */
export class LeasePeers {
  readonly #core: NodeCore;
  readonly #driver: LeaseDriver;
  /** The node that each pending `leaseAsk` was sent to, by question id. */
  readonly #questions = new Map<number, NodeId>();

  constructor(core: NodeCore, driver: LeaseDriver) {
    this.#core = core;
    this.#driver = driver;
  }

  /** Handles a lease message from another live node. */
  receive(from: NodeId, message: LeaseMessage): void {
    switch (message.kind) {
      case "leaseAsk": {
        const { claim, name, question, scope, token } = message;
        const holds = this.#driver.holds({ name: keyOf(scope, name), claim, token });
        this.#send(from, { kind: "leaseAnswer", question, holds });
        return;
      }
      case "leaseAnswer":
        if (this.#questions.get(message.question) !== from) {
          this.#core.counts.messages.unasked += 1;
          return;
        }
        this.#questions.delete(message.question);
        this.#driver.feed({ kind: "answer", question: message.question, holds: message.holds });
        return;
      case "leaseReserved":
        this.#driver.feed({
          kind: "reserved",
          name: keyOf(message.scope, message.name),
          owner: message.owner,
        });
        return;
      case "leaseTurn":
        // Not batched: the end of the turn may come after a second job, and two short ones outlast the reservation.
        this.#driver.feed({ kind: "yourTurn", name: keyOf(message.scope, message.name) });
        return;
    }
  }

  askHolder({ claim, name: key, owner, question, token }: Extract<OwnerEffect, { kind: "ask" }>): void {
    if (!isNodeId(owner) || !this.#core.machine.isUp(owner)) return;
    this.#questions.set(question, owner);
    evictOldest(this.#questions, MAX_PENDING_QUESTIONS);
    this.#send(owner, { kind: "leaseAsk", question, ...nameOfKey(key), claim, token });
  }

  /** Tells a waiter's node that the name is free for it. */
  passOn(owner: NodeId, key: string): void {
    const { machine, outbox, scheduler } = this.#core;
    this.#send(owner, { kind: "leaseTurn", ...nameOfKey(key) });
    // The notice must leave before this node's next job, which could outlast the reservation.
    if (machine.ownJobMs() > 0) scheduler.flushEarly(Number.POSITIVE_INFINITY);
    // An idle waiter needs the turn too if this node is busy, or its next request would arrive just after the reservation.
    if (machine.jobMsOf(owner) + machine.ownJobMs() > 0)
      this.#driver.feed({ kind: "reserved", name: key, owner });
    if (machine.jobMsOf(owner) === 0) return;
    outbox.broadcast(
      undefined,
      STATE,
      clusterMessages.encode({ kind: "leaseReserved", ...nameOfKey(key), owner }),
    );
  }

  #send(to: NodeId, message: LeaseMessage): void {
    const { machine, outbox } = this.#core;
    if (machine.isUp(to)) outbox.sendTo(to, STATE, clusterMessages.encode(message));
  }
}
