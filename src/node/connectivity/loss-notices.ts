import type { NodeId } from "../../kernel/ids.ts";
import { Deadline } from "../../runtime/scheduling/deadlines.ts";
import { USER } from "../../wire/frame.ts";
import { userMessages } from "../../wire/message-wire.ts";
import type { NodeCore } from "../core.ts";

/** A loss that goes on is reported this often, because each `gap` makes programs reload their data. */
const NOTICE_EVERY_MS = 1_000;

const WAS_DOWN = userMessages.encode({ kind: "wasDown" });

/**
 * Tells peers that this node has dropped messages for them. A notice is a user message, so it keeps its place behind the loss, and
 * is resent if the bus loses it.
 */
export class LossNotices {
  readonly #core: NodeCore;
  /** The peers that got a notice in this interval, and those that get one at its end. */
  readonly #told = new Set<NodeId>();
  readonly #due = new Set<NodeId>();
  readonly #interval: Deadline;

  constructor(core: NodeCore) {
    this.#core = core;
    this.#interval = new Deadline(core.deadlines, () => this.#sendDue());
  }

  /** Sends a notice now. It does not check for room, because nothing else would tell the peer. */
  send(node: NodeId): void {
    this.#core.outbox.sendTo(node, USER, WAS_DOWN);
  }

  /** Called when a broadcast skips a slow peer. The first notice precedes all later messages. */
  skipped(node: NodeId): void {
    if (this.#told.has(node)) this.#due.add(node);
    else this.#tell(node);
  }

  /** Called when a message for this peer is dropped. The notice waits, because the outbox may be in the middle of a frame. */
  dropped(node: NodeId): void {
    this.#due.add(node);
    this.#beginInterval();
  }

  /** Called when messages of topics with `routing: "bus"` are dropped. Any peer may have subscribers. */
  droppedForAll(): void {
    for (const { id } of this.#core.machine.peers()) this.dropped(id);
  }

  /** Called before the goodbye. A peer that was declared down for its silence may wake and read that, but can no longer return. */
  close(): void {
    this.#sendDue();
    this.#interval.cancel();
    for (const node of this.#core.outbox.flow.silentNodes.ids) this.send(node);
  }

  #sendDue(): void {
    const due = [...this.#due];
    this.#due.clear();
    this.#told.clear();
    // A peer that is down is told when it returns.
    for (const node of due) if (this.#core.machine.isUp(node)) this.#tell(node);
  }

  #tell(node: NodeId): void {
    this.#told.add(node);
    this.#beginInterval();
    this.send(node);
  }

  #beginInterval(): void {
    if (!this.#interval.isSet) this.#interval.set(NOTICE_EVERY_MS);
  }
}
