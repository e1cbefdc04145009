import { EMPTY } from "../kernel/collections/appended.ts";
import type { NodeId } from "../kernel/ids.ts";
import type { MembershipEffect } from "./membership-types.ts";
import type { MembershipMessage } from "./protocol.ts";

/** Collects the effects of one step. Drops outgoing messages while the bus is disconnected, since they would be lost or stale. */
export class EffectCollector {
  connected = false;
  #effects: MembershipEffect[] = [];

  /** Returns and clears the collected effects. */
  take(): readonly MembershipEffect[] {
    if (this.#effects.length === 0) return EMPTY;
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  emit(effect: MembershipEffect): void {
    this.#effects.push(effect);
  }

  send(to: NodeId, message: MembershipMessage): void {
    if (this.connected) this.emit({ kind: "send", to, message });
  }

  broadcast(message: MembershipMessage): void {
    if (this.connected) this.emit({ kind: "broadcast", message });
  }
}
