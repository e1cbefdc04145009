import { partsOf } from "../../../src/api/running-node.ts";
import type { Counts, DiscardReason } from "../../../src/runtime/telemetry/counts.ts";
import {
  INVARIANT_ACCEPTED_MESSAGES_ARE_HANDLED,
  INVARIANT_DISCARDS_ARE_COUNTED,
  INVARIANT_DISCARDS_ARE_LOGGED,
  INVARIANT_REPORTS_ARE_TRUE,
} from "./invariants.ts";
import { EXCEPTIONS, type Message } from "./ledger.ts";
import { travelsAsCall } from "./plan.ts";
import type { SendSimulation } from "./simulation.ts";

/** The counters of each node's `stats()`, which itself throws once the node has stopped. */
function countsByNode({ endpoints }: SendSimulation): (readonly [string, Counts])[] {
  return [...endpoints.keys()].flatMap(({ name, node }) =>
    node ? [[name, partsOf(node).core.counts] as const] : [],
  );
}

export function countReported(world: SendSimulation): number {
  // A send to an object or service that meets a full mailbox also counts as undelivered, on its sender.
  const countsTwice = travelsAsCall(world.sendPlan.address);
  return countsByNode(world).reduce(
    (sum, [, { messages }]) =>
      sum + messages.undelivered + (countsTwice ? 0 : messages.mailboxFull) + messages.tooEarly,
    0,
  );
}

/** False while some message must still be handled or reported. */
export function isAccountedFor(world: SendSimulation): boolean {
  const unhandled = [...world.ledger.unhandled];
  // `undelivered` also counts a request that is then sent to another host.
  const discards = countsByNode(world).flatMap(([, { discarded }]) => Object.values({ ...discarded }));
  return (
    unhandled.every(({ exceptions }) => exceptions.size > 0) &&
    unhandled.filter((message) => isCountable(world, message)).length <=
      discards.reduce((sum, count) => sum + count, 0)
  );
}

/** Checks that accepted = handled + reported, and that nothing was lost or reported outside the exceptions of D1. */
export function checkBalance(world: SendSimulation): void {
  const { coveragePoints, ledger, sendPlan, warnedNodes } = world;
  const lost = [...ledger.unhandled];
  const reported = countReported(world);
  const fail = (invariant: string, seen: string): never => {
    const balance = `${ledger.accepted.length} accepted, ${lost.length} not handled, ${reported} reported`;
    throw world.reportViolation(invariant, `${sendPlan.address}: ${seen} (${balance})`);
  };
  for (const { exceptions, hasBegun, id, location = "the bus", sender } of lost) {
    if (exceptions.size === 0)
      fail(
        INVARIANT_ACCEPTED_MESSAGES_ARE_HANDLED,
        `message ${id} of ${sender.name} ${hasBegun ? "was not saved" : "ended"} on ${location}`,
      );
    if (reported > 0)
      for (const exception of exceptions) coveragePoints.add(`a message is lost: ${exception}`);
  }
  if (lost.length === 0) coveragePoints.add("every message is handled");

  const discarded = lost.filter((message) => isCountable(world, message));
  // `tooEarly` counts the messages that were sent together as one.
  const isExact = countsByNode(world).every(([, { messages }]) => messages.tooEarly === 0);
  if (isExact && reported < discarded.length)
    fail(INVARIANT_DISCARDS_ARE_COUNTED, `nodes discarded ${discarded.length}`);
  const queued = discarded.find(({ exceptions }) => !exceptions.has("noReceiver"));
  if (queued !== undefined && warnedNodes.size === 0)
    fail(INVARIANT_DISCARDS_ARE_LOGGED, `no node warned of message ${queued.id}`);
  checkReasons(world, fail);
}

/** No node knows of a loss in a crash or on the bus. A broadcast without receivers is no message. */
function isCountable({ sendPlan }: SendSimulation, { exceptions, location }: Message): boolean {
  const isBroadcast = ["group", "topic", "busTopic"].includes(sendPlan.address);
  return (
    location !== undefined &&
    !exceptions.has("crashOrSplit") &&
    !(isBroadcast && exceptions.has("noReceiver"))
  );
}

/** A sender that is cut off, or whose deadline passes, may not learn that a host has its message. Then both can report it. */
function mayCountTwice({ exceptions, sender }: Message): boolean {
  return exceptions.has("crashOrSplit") || (sender.state === "gone" && exceptions.has("deadline"));
}

function checkReasons(world: SendSimulation, fail: (invariant: string, seen: string) => never): void {
  const { ledger, sendPlan, warnedNodes } = world;
  // A send to an object or service is reported if its confirmation is missing, although it may have been handled.
  const reportable = travelsAsCall(sendPlan.address)
    ? [...ledger.accepted, ...ledger.accepted.filter(mayCountTwice)]
    : [...ledger.unhandled];
  const totals = new Map<string, number>();
  for (const [name, { discarded }] of countsByNode(world))
    for (const [reason, count] of Object.entries({ ...discarded })) {
      // `tooEarly` counts parts of frames, also those without a user's message, so only its presence is checked.
      if (count > 0) totals.set(reason, reason === "tooEarly" ? 1 : (totals.get(reason) ?? 0) + count);
      if (count > 0 && reason !== "noReceiver" && !warnedNodes.has(name))
        fail(INVARIANT_DISCARDS_ARE_LOGGED, `${name} counted ${count} as ${reason}`);
    }
  for (const [reason, count] of totals) {
    const explains = (reasons: readonly DiscardReason[]): boolean => reasons.some((each) => each === reason);
    const allowed = reportable.filter(({ exceptions }) =>
      [...exceptions].some((each) => explains(EXCEPTIONS[each])),
    );
    if (count > allowed.length)
      fail(INVARIANT_REPORTS_ARE_TRUE, `${count} count as ${reason}, which fits ${allowed.length}`);
  }
  const total = [...totals.values()].reduce((sum, count) => sum + count, 0);
  if (total > reportable.length) fail(INVARIANT_REPORTS_ARE_TRUE, `${total} count as discarded`);
}
