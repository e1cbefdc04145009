import {
  apisOf,
  GLOBAL_APIS,
  type NondeterministicApi,
  replaceProperty,
} from "../../src/testing/nondeterministic-apis.ts";

/** Machines wait for nothing either, not even for the end of the present turn. */
const LEAKS: readonly NondeterministicApi[] = [
  ...GLOBAL_APIS,
  ...apisOf(process, "process.", ["nextTick"]),
  ...apisOf(globalThis, "", ["queueMicrotask"]),
];

/** A run reached for something that differs from run to run. */
export class NondeterminismError extends Error {}

/** Runs it, synchronously, while every leak throws; and puts all back as it was. */
export function withDeterminismGuard<T>(run: () => T): T {
  const undo: (() => void)[] = [];
  try {
    for (const leak of LEAKS) undo.push(replaceProperty(leak, () => refuse(leak)));
    return run();
  } finally {
    for (const putBack of undo) putBack();
  }
}

function refuse({ displayName: shown }: NondeterministicApi): never {
  throw new NondeterminismError(`${shown} was used in a simulated run, which would not repeat`);
}
