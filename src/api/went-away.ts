import type { Bus } from "../bus/port.ts";
import type { ExitReason } from "../kernel/exit-reason.ts";
import type { NodeMachine } from "../machine/node-machine.ts";

/** True if the reason is that a peer's own connection has closed without a goodbye, as when its program ends. */
export function wentAway(machine: NodeMachine, bus: Bus, reason: ExitReason | undefined): boolean {
  if (reason?.kind !== "nodeDown" || reason.cause === "left" || reason.cause === "replaced") return false;
  const absence = machine.absenceOf(reason.node);
  // The embedded bus has one server, and so no link that could break.
  return absence === "confirmed" || (absence === "unconfirmed" && bus.kind === "embedded");
}
