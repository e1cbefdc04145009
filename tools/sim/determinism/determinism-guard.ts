import { apisOf, GLOBAL_APIS, type NondeterministicApi, replaceProperty } from "./nondeterministic-apis.ts";

/** The APIs that throw during a run. State machines are synchronous, so `nextTick` and microtasks are banned too. */
const NONDETERMINISTIC_APIS_TO_BLOCK: readonly NondeterministicApi[] = [
  ...GLOBAL_APIS,
  ...apisOf(process, "process.", ["nextTick"]),
  ...apisOf(globalThis, "", ["queueMicrotask"]),
];

/** Thrown when a simulated run uses a nondeterministic API, such as `Date.now`. */
export class NondeterminismError extends Error {}

/** Calls `run` synchronously while all nondeterministic APIs throw, then restores them. */
export function withDeterminismGuard<T>(run: () => T): T {
  const undo: (() => void)[] = [];
  try {
    for (const api of NONDETERMINISTIC_APIS_TO_BLOCK)
      undo.push(replaceProperty(api, () => throwNondeterminismError(api)));
    return run();
  } finally {
    for (const restore of undo) restore();
  }
}

function throwNondeterminismError({ displayName: shown }: NondeterministicApi): never {
  throw new NondeterminismError(`${shown} is nondeterministic and must not be used in a simulated run`);
}
