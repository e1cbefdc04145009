import type { NodeId } from "../../kernel/ids.ts";
import type { NodeEvent } from "../../monitor/types.ts";
import { Deadline } from "../../runtime/scheduling/deadlines.ts";
import type { NodeCore } from "../core.ts";
import type { Gaps } from "./gaps.ts";

/** How long after an outage this node expects the peers that it lost in it. One that is still away then has ended. */
const RETURN_MS = 10_000;

/** Knows whether this node's tables may lack running peers, because it is cut off from the bus or has just been. */
export class BusOutage {
  readonly #core: NodeCore;
  readonly #gaps: Gaps;
  /** The peers that this node has declared down while cut off, until it has been connected for `RETURN_MS` without a break. */
  #lost: NodeId[] = [];
  readonly #forget: Deadline;
  #isProbing = false;

  constructor(core: NodeCore, gaps: Gaps) {
    this.#core = core;
    this.#gaps = gaps;
    this.#forget = new Deadline(core.deadlines, () => {
      if (!this.#isCutOff) this.#lost = [];
    });
  }

  get hidesPeers(): boolean {
    const { lostNodes } = this.#core;
    return this.#isCutOff || this.#lost.some((node) => lostNodes.isAway(node) || this.#gaps.isOpen(node));
  }

  record(event: NodeEvent): void {
    if (event.kind === "down" && this.#isCutOff) this.#lost.push(event.node.id);
    if (event.kind !== "suspect" || this.#isCutOff) return;
    // A connection that drops all packets still seems open when its peers are declared down.
    this.#isProbing = true;
    const onEnd = (): void => {
      this.#isProbing = false;
      if (!this.#forget.isSet) this.onConnected();
    };
    this.#core.connection.flush().then(onEnd, onEnd);
  }

  onConnected(): void {
    if (this.#lost.length > 0) this.#forget.set(RETURN_MS);
  }

  get #isCutOff(): boolean {
    return this.#isProbing || !this.#core.connection.connected;
  }
}
