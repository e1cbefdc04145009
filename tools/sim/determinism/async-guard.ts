import nodeCrypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers";
import timersPromises from "node:timers/promises";
import { isApplicationFrame } from "../../../src/testing/sandbox/replace.ts";
import { apisOf, GLOBAL_APIS, type NondeterministicApi, replaceProperty } from "./nondeterministic-apis.ts";

/** The global sources of nondeterminism, plus their equivalents in Node's built-in modules. */
const NONDETERMINISTIC_APIS: readonly NondeterministicApi[] = [
  ...GLOBAL_APIS,
  ...apisOf(timers, "node:timers ", ["setTimeout", "setInterval", "setImmediate"]),
  ...apisOf(timersPromises, "node:timers/promises ", ["setTimeout", "setInterval", "setImmediate"]),
  ...apisOf(timersPromises.scheduler, "node:timers/promises scheduler.", ["wait"]),
  ...apisOf(nodeCrypto, "node:crypto ", [
    "randomUUID",
    "randomBytes",
    "randomInt",
    "randomFill",
    "randomFillSync",
  ]),
];

const DATE_API: NondeterministicApi = { owner: globalThis, key: "Date", displayName: "new Date()" };

type Callable = (...args: unknown[]) => unknown;

/**
 * While it is installed, code that uses real time or real randomness throws, and unhandled rejections are reported. Installed
 * packages, such as test runners, are exempt.
 */
export class DeterminismGuard {
  readonly #report: (problem: string, cause: unknown) => void;
  readonly #undo: (() => void)[] = [];

  constructor(report: (problem: string, cause: unknown) => void) {
    this.#report = report;
  }

  install(): void {
    for (const leak of NONDETERMINISTIC_APIS) this.#block(leak);
    this.#blockDates();
    // Also update the named imports of Node's modules, which refer to the same functions.
    syncBuiltinESMExports();
    const onRejection = (cause: unknown): void => this.#report("a rejection that nobody handles", cause);
    process.on("unhandledRejection", onRejection);
    this.#undo.push(() => process.off("unhandledRejection", onRejection));
  }

  remove(): void {
    for (const undo of this.#undo.splice(0).reverse()) undo();
    syncBuiltinESMExports();
  }

  #block(leak: NondeterministicApi): void {
    const original = Reflect.get(leak.owner, leak.key) as Callable | undefined;
    if (original === undefined) return;
    const refuse = this.#makeCallerCheck(leak);
    const value = function (this: unknown, ...args: unknown[]): unknown {
      refuse(value);
      return Reflect.apply(original, this, args);
    };
    // Keep the function's properties, such as `process.hrtime.bigint` and the `promisify` variants of timers.
    Object.defineProperties(value, Object.getOwnPropertyDescriptors(original));
    this.#undo.push(replaceProperty(leak, value));
  }

  /** Blocks reading the current date. Constructing a date from arguments is deterministic, and stays allowed. */
  #blockDates(): void {
    const refuse = this.#makeCallerCheck(DATE_API);
    const guarding: ProxyHandler<DateConstructor> = {
      construct(target, args, newTarget: Callable) {
        if (args.length === 0) refuse(guarding.construct as Callable);
        return Reflect.construct(target, args, newTarget) as Date;
      },
      apply(target) {
        refuse(guarding.apply as Callable);
        return target();
      },
    };
    this.#undo.push(replaceProperty(DATE_API, new Proxy(Date, guarding)));
  }

  /** @returns a function that throws unless the caller of `wrapper` is exempt */
  #makeCallerCheck({ displayName: shown }: NondeterministicApi): (wrapper: Callable) => void {
    const report = this.#report;
    return (wrapper) => {
      // A plain object, because the stacks of errors have no frames during a run.
      const trace = { stack: "" };
      Error.captureStackTrace(trace, wrapper);
      if (!isApplicationFrame(/^.*:\d+:\d+\)?$/m.exec(trace.stack)?.[0])) return;
      const leak = new Error(
        `${shown} in a simulation. Use the time and random numbers of the simulation instead.`,
      );
      report("real time or randomness in a simulation", leak);
      throw leak;
    };
  }
}
