import type { Fault, Operation, Plan } from "../plan.ts";
import { isLosslessPlan } from "../plan-predicates.ts";
import type { RandomPicker } from "../random-picker.ts";
import { KNOWN_MS } from "./pursuits.ts";

/** What programs do in a row, and what goes wrong meanwhile: left to chance, it would be too rare for the rules about it. */
interface Story {
  readonly operations: readonly Operation[];
  readonly faults: readonly Fault[];
}

const NOTHING: Story = { operations: [], faults: [] };

/** What one link may add in calm weather, newcomers or not. */
const SLOW_MS = 90;

/** The process of each node that takes two messages at once, where there are so many. */
const TWO_HANDED = 2;

/** One in each plan; most of them in weather in which nobody is parted, as what they are about may fail otherwise. */
export function drawStories(draw: RandomPicker, plan: Plan): Story {
  if (!isLosslessPlan(plan)) return drawUnreadEnd(draw, plan);
  return draw.pick([drawTwoAtOnce, drawSlowRelease, drawLastWords, drawLastWords])(draw, plan);
}

/**
 * A process is asked by two at once, and asks one of them something on behalf of the other: that one can answer when it has its own
 * answer. There is no circle.
 */
function drawTwoAtOnce(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Story {
  if (processes <= TWO_HANDED) return NOTHING;
  const waiting = { owner: draw.between(0, nodes - 1), process: 0 };
  const busy = { owner: (waiting.owner + 1) % nodes, process: TWO_HANDED };
  const other = { owner: busy.owner, process: 1 };
  const atMs = draw.between(400, restAtMs - 400);
  const ask = (from: typeof busy, to: typeof busy, afterMs: number, holdMs: number): Operation => ({
    ...{ kind: "ask", atMs: atMs + afterMs, node: from.owner, process: from.process, to },
    ...{ withinMs: 20_000, by: "time", holdMs, answerBytes: 10, times: 1 },
  });
  return {
    operations: [
      ask(other, waiting, 0, 2_500),
      ask(waiting, busy, 130, 2_500),
      ask(other, busy, 260, 2_500),
      ask(busy, waiting, 400, 0),
    ],
    faults: [],
  };
}

/** A name is released from afar, and a third node is slow to read so. Whoever released it waits until all know. */
function drawSlowRelease(draw: RandomPicker, { nodes, restAtMs }: Plan): Story {
  if (nodes < 3) return NOTHING;
  const node = draw.between(0, nodes - 1);
  const [owner, third] = [(node + 1) % nodes, (node + 2) % nodes];
  const name = "let go";
  const atMs = draw.between(400, restAtMs - 900);
  return {
    operations: [
      { kind: "register", atMs, node: owner, name, owner, process: 0 },
      { kind: "unregister", atMs: atMs + 700, node, name },
      { kind: "await", atMs: atMs + 700, what: "settled", node },
    ],
    faults: [{ kind: "clog", atMs: atMs + 600, forMs: 300, from: owner, to: third, byMs: SLOW_MS }],
  };
}

/**
 * A node loses the bus, and its processes go on talking. It waits until the bus has all that, and dies: from when it is back, or
 * from before, and then the bus may go once more before it has everything.
 */
function drawLastWords(draw: RandomPicker, { delayMs, nodes, processes, restAtMs }: Plan): Story {
  const node = draw.between(0, nodes - 1);
  const forMs = draw.between(50, 300);
  const latestMs = restAtMs - forMs - 200;
  const atMs = draw.between(Math.min(KNOWN_MS, latestMs), latestMs);
  const words = Array.from({ length: draw.between(2, 6) }, (): Operation => {
    const to = {
      owner: (node + draw.between(1, nodes - 1)) % nodes,
      process: draw.between(0, processes - 1),
    };
    const process = draw.between(0, processes - 1);
    return { kind: "say", atMs: atMs + draw.between(1, forMs), node, process, how: "send", to, times: 1 };
  });
  const backAtMs = atMs + forMs + draw.fraction() * delayMs[1];
  const outage: Fault = { kind: "disconnect", atMs, forMs, node, noticeMs: 0 };
  const flushed = { kind: "await", what: "flushed", node, thenDies: true } as const;
  if (draw.chance(0.4)) return { operations: [...words, { ...flushed, atMs: backAtMs }], faults: [outage] };
  const again: Fault = {
    ...{ kind: "disconnect", node, forMs: 150, noticeMs: draw.pick([20, 140]) },
    // While it looks for the others: that takes them an answer.
    atMs: atMs + forMs + draw.fraction() * 2 * delayMs[1],
  };
  return {
    operations: [...words, { ...flushed, atMs: atMs + forMs - 1 }],
    faults: draw.chance(0.5) ? [outage, again] : [outage],
  };
}

/**
 * A process ends that is in a group of the second scope, while single frames of its node are lost: whoever watches it may hear of
 * its end, and not read what that took away.
 */
function drawUnreadEnd(draw: RandomPicker, { processes, restAtMs }: Plan): Story {
  const [node, watcher] = draw.chance(0.5) ? [0, 1] : [1, 0];
  if (draw.chance(0.5)) return NOTHING;
  const atMs = draw.between(900, restAtMs - 1_000);
  const process = draw.between(0, processes - 1);
  return {
    operations: [
      { kind: "aside", atMs: atMs - 300, node, process, as: "member", of: "g" },
      { kind: "monitor", atMs: atMs - 100, node: watcher, owner: node, process, forMs: 0 },
      { kind: "exit", atMs: atMs + 10, node, process },
    ],
    faults: [{ kind: "deaf", atMs, forMs: 100, from: node, to: watcher, share: 0.5 }],
  };
}

/** What is registered on one side of a cut is so once more before that heals, or another process of that node takes it over. */
export function drawAgain(
  draw: RandomPicker,
  { processes }: Plan,
  claims: readonly Operation[],
): Operation[] {
  return claims.flatMap((claim): Operation[] => {
    if (claim.kind !== "register" || claim.owner !== claim.node || draw.chance(0.5)) return [];
    const atMs = claim.atMs + draw.between(50, 600);
    if (draw.chance(0.5)) return [{ ...claim, atMs }];
    return [{ ...claim, kind: "takeover", atMs, process: (claim.process + 1) % processes }];
  });
}

/** A node has a second one hand a name to a third, which has written more than that, and waits until all know. */
export function drawThirdHand(draw: RandomPicker, { nodes, restAtMs }: Plan): Operation[] {
  if (nodes < 3 || draw.chance(0.5)) return [];
  const node = draw.between(0, nodes - 1);
  const [from, to] = [(node + 1) % nodes, (node + 2) % nodes];
  const name = "third hand";
  const atMs = draw.between(500, Math.max(500, restAtMs - 900));
  const operations: Operation[] = [
    { kind: "register", atMs, node: from, name, owner: from, process: 0 },
    { kind: "crowd", atMs, node: to, process: 0, groups: 40 },
    { kind: "transfer", atMs: atMs + 500, node, name, owner: to, process: 0 },
    { kind: "await", what: "settled", atMs: atMs + draw.between(500, 900), node },
  ];
  return operations.filter((operation) => operation.atMs <= restAtMs);
}
