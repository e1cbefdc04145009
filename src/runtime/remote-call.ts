import type { NodeId } from "../kernel/ids.ts";
import { USER } from "../wire/frame.ts";
import { userMessages } from "../wire/message-wire.ts";
import type { Outbox } from "../wire/outbox.ts";

const CLOCK_STOOD = userMessages.encode({ kind: "clockStood" });

/** What this node sent to have a process of another one called, and what it says about it later. */
export class RemoteCall {
  readonly #outbox: Outbox;
  readonly #node: NodeId;
  readonly #call: number;
  readonly #message: Uint8Array;

  constructor(outbox: Outbox, node: NodeId, call: number, message: Uint8Array) {
    this.#outbox = outbox;
    this.#node = node;
    this.#call = call;
    this.#message = message;
  }

  /** @throws LimitExceededError */
  send(): void {
    this.#outbox.checkCallable(this.#node);
    this.#outbox.checkRoom(USER, this.#message, this.#node);
    this.#outbox.sendTo(this.#node, USER, this.#message);
  }

  /**
   * The callee took it for over, and it is not.
   *
   * @throws LimitExceededError
   */
  sendAgain(): void {
    this.#outbox.sendBrief(this.#node, CLOCK_STOOD);
    this.send();
  }

  /** Its caller has given up. If it has left already, the callee is told, which may not have begun it. */
  takeBack(): void {
    this.#outbox.withdraw(this.#message);
    this.#outbox.sendBrief(this.#node, userMessages.encode({ kind: "takenBack", call: this.#call }));
  }
}
