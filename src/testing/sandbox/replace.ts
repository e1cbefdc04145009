import { currentProcess, type SimulatedProcess } from "./process.ts";

export type Callable = (...args: unknown[]) => unknown;
export type Restore = () => void;

/** A call of a replaced function by simulated code. */
export interface Call {
  readonly caller: SimulatedProcess;
  readonly self: unknown;
  readonly args: unknown[];
  /** Calls the real function with the same `this`. Stand-ins leave invalid arguments to it, so that errors are those of Node.js. */
  readonly real: Callable;
}

/** Changes a property, which may be inherited or an accessor. */
export function redefine(owner: object, key: string, descriptor: PropertyDescriptor): Restore {
  const own = Object.getOwnPropertyDescriptor(owner, key);
  const writable = "value" in descriptor && { writable: true };
  Reflect.defineProperty(owner, key, { configurable: true, ...writable, ...descriptor });
  return () =>
    void (own === undefined ? Reflect.deleteProperty(owner, key) : Reflect.defineProperty(owner, key, own));
}

/**
 * Sends the calls of simulated code to stand-ins, and all others to the real functions. Each call decides anew, so a reference
 * that a module takes during one run also works in later runs, and outside them.
 */
export function replace(owner: object, standIns: Record<string, (call: Call) => unknown>): Restore[] {
  return Object.entries(standIns).flatMap(([key, standIn]) => {
    const original: unknown = Reflect.get(owner, key);
    if (typeof original !== "function") return [];
    // A proxy keeps the function's name and properties, such as its variant for `util.promisify`.
    const value = new Proxy(original, {
      apply(_, self: unknown, args: unknown[]) {
        const caller = currentProcess();
        const real: Callable = (...given) => Reflect.apply(original, self, given);
        return caller === undefined ? real(...args) : standIn({ caller, self, args, real });
      },
    });
    return redefine(owner, key, { value });
  });
}

/** The frames of the stack above `top` that have a source location. Built-in functions that call back have none. */
export function framesAbove(top: (...args: never[]) => unknown): string[] {
  const trace: { stack?: string } = Object.create(Error.prototype);
  Error.captureStackTrace(trace, top);
  return String(trace.stack)
    .split("\n")
    .filter((line) => /:\d+:\d+\)?$/.test(line));
}

/** Whether a frame is neither of Node.js nor of an installed package. */
export function isApplicationFrame(frame: string | undefined): boolean {
  return frame !== undefined && !/[\\/]node_modules[\\/]|[( ]node:/.test(frame);
}
