/*
 * A linearizability checker for concurrent operations on one name (Herlihy and Wing, "Linearizability", 1990). It uses
 * the search of Wing and Gong, with Lowe's memoisation of dead-end states.
 */

/** A registration, release or lookup of a name. All operations are timed with the same clock. */
export type TimedRegistryOperation = TimeSpan & NameRegistryOperation;

interface TimeSpan {
  readonly beganMs: number;
  /** Infinity if the operation never completed. It may then have taken effect at any later time, or never. */
  readonly endedMs: number;
}

export type NameRegistryOperation =
  /**
   * The name was registered with this token. A failed registration that may still have taken effect has `endedMs`
   * Infinity.
   */
  | { readonly kind: "registered"; readonly token: number }
  /**
   * The registration was refused because one of these tokens held the name. Without `tokens`, the holder is unknown. A
   * 0 among them allows for a short-lived holder that is missing from the history.
   */
  | { readonly kind: "taken"; readonly tokens?: readonly number[] }
  /** The registration with this token was released or expired. */
  | { readonly kind: "released"; readonly token: number }
  /** A lookup returned the registration with this token. */
  | { readonly kind: "found"; readonly token: number }
  /** A lookup found no holder. */
  | { readonly kind: "free" };

/** Describes a history that has no valid sequential order. */
export interface NonLinearizableHistory {
  /** The longest valid sequence that the search found. */
  readonly longestValidOrder: readonly TimedRegistryOperation[];
  /** The operations whose timing allows them to come next, but whose results do not. */
  readonly unorderableOperations: readonly TimedRegistryOperation[];
}

/** By default, the search aborts after visiting this many states. */
const MAX_SEARCH_STATES = 200_000;

/** The history has too many concurrent operations to check within the search limit. */
export class SearchLimitError extends Error {}

/**
 * Searches for a sequential order of one name's history that respects real-time order and matches every result.
 *
 * @returns undefined if the history is linearizable
 * @throws SearchLimitError if the search visits more than `maxStates` states
 */
export function findLinearizabilityViolation(
  history: readonly TimedRegistryOperation[],
  maxStates = MAX_SEARCH_STATES,
): NonLinearizableHistory | undefined {
  const operations = [...history].sort((left, right) => left.beganMs - right.beganMs);
  const search = new LinearizationSearch(operations, maxStates);
  return search.run() ? undefined : search.longestPartialOrdering;
}

/** The token of the current holder, or 0 if the name is free. */
type NameHolderToken = number;

class LinearizationSearch {
  readonly #operations: readonly TimedRegistryOperation[];
  readonly #maxStates: number;
  readonly #isOrderedByOperationIndex: boolean[];
  readonly #visitedStates = new Set<string>();
  readonly #linearizedOperations: TimedRegistryOperation[] = [];
  /** How many completed operations are not ordered yet. Operations that never completed may be left out. */
  #remainingOperationCount: number;
  longestPartialOrdering: NonLinearizableHistory = { longestValidOrder: [], unorderableOperations: [] };

  constructor(operations: readonly TimedRegistryOperation[], maxStates: number) {
    this.#operations = operations;
    this.#maxStates = maxStates;
    this.#isOrderedByOperationIndex = operations.map(() => false);
    this.#remainingOperationCount = operations.filter(
      ({ endedMs }) => endedMs !== Number.POSITIVE_INFINITY,
    ).length;
  }

  run(): boolean {
    return this.#linearizeRemaining(0, 0);
  }

  /** @param first all operations before this index are already ordered */
  #linearizeRemaining(state: NameHolderToken, first: number): boolean {
    if (this.#remainingOperationCount === 0) return true;
    const start = this.#firstUnlinearizedIndex(first);
    if (!this.#markStateVisited(state, start)) return false;
    const next = this.#possibleNextOperations(start);
    for (const index of next) {
      const operation = this.#operations[index];
      const after = operation === undefined ? undefined : applyOperation(state, operation);
      if (operation === undefined || after === undefined) continue;
      const isCertain = operation.endedMs !== Number.POSITIVE_INFINITY;
      this.#isOrderedByOperationIndex[index] = true;
      this.#linearizedOperations.push(operation);
      if (isCertain) this.#remainingOperationCount -= 1;
      if (this.#linearizeRemaining(after, start)) return true;
      if (isCertain) this.#remainingOperationCount += 1;
      this.#linearizedOperations.pop();
      this.#isOrderedByOperationIndex[index] = false;
    }
    if (this.#linearizedOperations.length >= this.longestPartialOrdering.longestValidOrder.length) {
      const unorderableOperations = next.flatMap((index) => this.#operations[index] ?? []);
      this.longestPartialOrdering = {
        longestValidOrder: [...this.#linearizedOperations],
        unorderableOperations,
      };
    }
    return false;
  }

  /** Returns the operations that may come next: those that began before any unordered operation ended. */
  #possibleNextOperations(start: number): readonly number[] {
    let endsMs = Number.POSITIVE_INFINITY;
    const candidates: number[] = [];
    for (let index = start; index < this.#operations.length; index += 1) {
      const operation = this.#operations[index];
      if (operation === undefined || operation.beganMs > endsMs) break;
      if (this.#isOrderedByOperationIndex[index] === true) continue;
      candidates.push(index);
      endsMs = Math.min(endsMs, operation.endedMs);
    }
    // Try the earliest to end first, because it most likely took effect first.
    const endOf = (index: number): number => this.#operations[index]?.endedMs ?? 0;
    return candidates
      .filter((index) => (this.#operations[index]?.beganMs ?? 0) <= endsMs)
      .sort((left, right) => endOf(left) - endOf(right) || left - right);
  }

  #firstUnlinearizedIndex(first: number): number {
    let start = first;
    while (this.#isOrderedByOperationIndex[start] === true) start += 1;
    return start;
  }

  /** Memoises visited states: the same ordered operations with the same holder would fail again. */
  #markStateVisited(state: NameHolderToken, start: number): boolean {
    const done: number[] = [];
    for (let index = start; index < this.#isOrderedByOperationIndex.length; index += 1) {
      if (this.#isOrderedByOperationIndex[index] === true) done.push(index);
    }
    const key = `${state} ${start} ${done.join()}`;
    if (this.#visitedStates.has(key)) return false;
    if (this.#visitedStates.size >= this.#maxStates)
      throw new SearchLimitError(`more than ${this.#maxStates} states`);
    this.#visitedStates.add(key);
    return true;
  }
}

/** Returns the state after the operation, or undefined if its result is impossible in this state. */
function applyOperation(
  state: NameHolderToken,
  operation: TimedRegistryOperation,
): NameHolderToken | undefined {
  switch (operation.kind) {
    case "registered":
      return state === 0 ? operation.token : undefined;
    case "released":
      return state === operation.token ? 0 : undefined;
    case "found":
      return state === operation.token ? state : undefined;
    case "taken":
      return (operation.tokens?.includes(state) ?? state !== 0) ? state : undefined;
    case "free":
      return state === 0 ? state : undefined;
  }
}
