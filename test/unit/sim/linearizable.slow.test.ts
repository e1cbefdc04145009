import fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  findLinearizabilityViolation,
  type NameRegistryOperation,
  SearchLimitError,
  type TimedRegistryOperation,
} from "../../../tools/sim/checking/linearizability-checker.ts";

const NEVER = Number.POSITIVE_INFINITY;
const at = (beganMs: number, endedMs: number, action: NameRegistryOperation): TimedRegistryOperation => ({
  beganMs,
  endedMs,
  ...action,
});
const registered = (token: number) => ({ kind: "registered", token }) as const;
const released = (token: number) => ({ kind: "released", token }) as const;
const found = (token: number) => ({ kind: "found", token }) as const;
const taken = (...tokens: readonly number[]) =>
  tokens.length === 0 ? ({ kind: "taken" } as const) : ({ kind: "taken", tokens } as const);
const free = { kind: "free" } as const;

describe("linearizable histories", () => {
  test.each<[string, readonly TimedRegistryOperation[]]>([
    ["an empty history", []],
    [
      "sequential operations",
      [at(0, 1, free), at(2, 3, registered(5)), at(4, 5, found(5)), at(6, 7, released(5)), at(8, 9, free)],
    ],
    [
      "a handover between two holders",
      [
        at(0, 1, registered(1)),
        at(2, 3, taken(1)),
        at(4, 5, released(1)),
        at(4.5, 6, registered(2)),
        at(7, 8, found(2)),
      ],
    ],
    [
      "lookups that find a name free, then held, while it is being registered",
      [at(0, 10, registered(1)), at(2, 3, free), at(4, 5, found(1)), at(6, 7, found(1))],
    ],
    ["a lookup that sees a registration still in progress", [at(0, 9, registered(1)), at(1, 2, found(1))]],
    [
      "a slow lookup that returns the holder from before a concurrent handover",
      [at(0, 1, registered(1)), at(2, 9, found(1)), at(3, 4, released(1)), at(5, 6, registered(2))],
    ],
    [
      "a registration that got no reply but took effect",
      [at(0, NEVER, registered(1)), at(5, 6, found(1)), at(7, NEVER, released(1)), at(8, 9, registered(2))],
    ],
    [
      "a registration that got no reply and had no effect",
      [at(0, NEVER, registered(1)), at(5, 6, free), at(8, 9, registered(2))],
    ],
    [
      "an expired lease that stays visible until the next registration",
      [
        at(0, 1, registered(1)),
        at(2, NEVER, released(1)),
        at(50, 51, found(1)),
        at(60, 62, registered(2)),
        at(63, 64, found(2)),
      ],
    ],
    [
      "a 'name taken' error that does not say who holds the name",
      [at(0, 1, registered(1)), at(2, 3, taken())],
    ],
    ["a 'name taken' error caused by a competitor that never got the name", [at(2, 3, taken(2, 0))]],
    [
      "a 'name taken' error that lists the real holder and another candidate",
      [at(0, 1, registered(1)), at(2, 3, taken(2, 1))],
    ],
    [
      "a 'name taken' error while the holder is releasing the name",
      [at(0, 1, registered(1)), at(2, 4, released(1)), at(3, 5, taken(1)), at(6, 7, free)],
    ],
  ])("linearizability checker accepts a valid history: %s", (_what, history) => {
    expect(findLinearizabilityViolation(history)).toBeUndefined();
    expect(findLinearizabilityViolation([...history].reverse())).toBeUndefined();
  });
});

describe("non-linearizable histories", () => {
  test.each<[string, readonly TimedRegistryOperation[]]>([
    ["a second registration of a held name", [at(0, 1, registered(1)), at(2, 3, registered(2))]],
    ["two concurrent registrations that both succeed", [at(0, 3, registered(1)), at(0, 3, registered(2))]],
    [
      "a lookup that finds no holder for a held name",
      [at(0, 1, registered(1)), at(2, 3, free), at(4, 5, released(1))],
    ],
    [
      "a lookup that returns the previous holder after a handover",
      [at(0, 1, registered(1)), at(2, 3, released(1)), at(4, 5, registered(2)), at(6, 7, found(1))],
    ],
    [
      "a lookup that returns the previous holder after the new one was seen",
      [
        at(0, 1, registered(1)),
        at(2, 3, released(1)),
        at(2, 20, registered(2)),
        at(4, 5, found(2)),
        at(6, 7, found(1)),
      ],
    ],
    ["a lookup that returns a holder that never registered", [at(0, 1, found(7))]],
    [
      "a lookup that returns a holder before its registration began",
      [at(0, 1, found(7)), at(2, 3, registered(7))],
    ],
    [
      "a lookup that returns a holder after its release",
      [at(0, 1, registered(1)), at(2, 3, released(1)), at(4, 5, found(1))],
    ],
    [
      "a refused registration of a free name",
      [at(0, 1, registered(1)), at(2, 3, released(1)), at(4, 5, taken())],
    ],
    ["a refused registration that names the wrong holder", [at(0, 1, registered(1)), at(2, 3, taken(2))]],
    [
      "a 'name taken' error that names a failed competitor instead of the holder",
      [at(0, 1, registered(1)), at(2, 3, taken(0))],
    ],
    [
      "a 'name taken' error whose list of possible holders omits the real one",
      [at(0, 1, registered(1)), at(2, 3, taken(2, 3))],
    ],
    [
      "two releases of one registration",
      [at(0, 1, registered(1)), at(2, 3, released(1)), at(4, 5, released(1))],
    ],
    [
      "a name that becomes free without a release",
      [at(0, 1, registered(1)), at(2, 3, found(1)), at(4, 5, free)],
    ],
    [
      "lookups that see a single registration appear, disappear and reappear",
      [
        at(0, NEVER, registered(1)),
        at(1, 2, found(1)),
        at(3, 4, free),
        at(5, 6, found(1)),
        at(2, NEVER, released(1)),
      ],
    ],
  ])("linearizability checker rejects an invalid history: %s", (_what, history) => {
    expect(findLinearizabilityViolation(history)).toBeDefined();
    expect(findLinearizabilityViolation([...history].reverse())).toBeDefined();
  });

  test("linearizability checker reports the longest valid prefix and the operation that does not fit", () => {
    const history = [at(0, 1, registered(1)), at(2, 3, found(1)), at(4, 5, found(9))];
    expect(findLinearizabilityViolation(history)).toEqual({
      longestValidOrder: history.slice(0, 2),
      unorderableOperations: history.slice(2),
    });
  });
});

describe("random histories", () => {
  /** Generates a valid sequential history, then widens each operation's time interval so that operations overlap. */
  const linearizableHistory = fc
    .array(fc.tuple(fc.nat(3), fc.nat(8), fc.nat(8)), { minLength: 1, maxLength: 40 })
    .map((steps) => {
      let holder = 0;
      let last = 0;
      return steps.map(([choice, before, after], index): TimedRegistryOperation => {
        const moment = index * 4 + 10;
        let action: NameRegistryOperation = holder === 0 ? free : found(holder);
        if (choice === 0 && holder === 0) {
          last += 1;
          holder = last;
          action = registered(holder);
        } else if (choice === 1 && holder !== 0) {
          action = released(holder);
          holder = 0;
        } else if (choice === 2 && holder !== 0) {
          action = taken(holder);
        }
        return at(moment - before, moment + after, action);
      });
    });

  test("linearizability checker accepts random valid histories with overlapping operations", () => {
    fc.assert(
      fc.property(linearizableHistory, (history) => findLinearizabilityViolation(history) === undefined),
      { numRuns: 300 },
    );
  });

  test("linearizability checker agrees with a brute-force search", () => {
    const action = fc.oneof(
      fc.constant(free),
      fc.integer({ min: 1, max: 2 }).map(registered),
      fc.integer({ min: 1, max: 2 }).map(released),
      fc.integer({ min: 1, max: 2 }).map(found),
    );
    const operation = fc.tuple(fc.nat(6), fc.nat(3), fc.boolean(), action);
    fc.assert(
      fc.property(fc.array(operation, { maxLength: 5 }), (drawn) => {
        const history = drawn.map(([began, took, isOpen, each]) =>
          at(began, isOpen ? NEVER : began + took, each),
        );
        expect(findLinearizabilityViolation(history) === undefined).toBe(
          isLinearizableByBruteForce(history, 0),
        );
      }),
      { numRuns: 1_000 },
    );
  });

  test("linearizability checker throws SearchLimitError when too many operations overlap", () => {
    const many = Array.from({ length: 20 }, (_, token) => [
      at(0, 100, registered(token + 1)),
      at(0, 100, released(token + 1)),
    ]).flat();
    const history = [...many, at(200, 201, found(999))];
    expect(() => findLinearizabilityViolation(history, 2_000)).toThrow(SearchLimitError);
  });
});

/** Brute-force reference implementation: tries every order of the operations. */
function isLinearizableByBruteForce(open: readonly TimedRegistryOperation[], holder: number): boolean {
  if (open.every(({ endedMs }) => endedMs === NEVER)) return true;
  return open.some((next) => {
    if (open.some((other) => other !== next && other.endedMs < next.beganMs)) return false;
    const rest = open.filter((other) => other !== next);
    const after = stateAfter(holder, next);
    return after !== undefined && isLinearizableByBruteForce(rest, after);
  });
}

function stateAfter(holder: number, operation: TimedRegistryOperation): number | undefined {
  if (operation.kind === "registered") return holder === 0 ? operation.token : undefined;
  if (operation.kind === "free") return holder === 0 ? 0 : undefined;
  if (operation.kind === "taken") return operation.tokens?.includes(holder) === true ? holder : undefined;
  if (holder !== operation.token) return undefined;
  return operation.kind === "released" ? 0 : holder;
}
