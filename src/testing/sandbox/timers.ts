import { AsyncResource } from "node:async_hooks";
import timers from "node:timers";
import timersPromises from "node:timers/promises";
import { whenAborted } from "../../kernel/abort-listeners.ts";
import { type Cancel, MAX_TIMER_MS } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { currentProcess, type SimulatedProcess } from "./process.ts";
import { type Call, type Callable, type Restore, replace } from "./replace.ts";

/** Further immediates of a chain take a millisecond each. Otherwise a loop that polls with them would stop virtual time. */
const MAX_INSTANT_IMMEDIATES = 1_000;

/** `ref` and `unref` only set a flag: a run ends with its workload, whichever timers are left. */
abstract class VirtualTimer {
  #hasRef = true;

  abstract close(): this;

  ref(): this {
    this.#hasRef = true;
    return this;
  }

  unref(): this {
    this.#hasRef = false;
    return this;
  }

  hasRef(): boolean {
    return this.#hasRef;
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

export class Immediate extends VirtualTimer {
  /** Makes the real `clearImmediate` ignore this object. It would otherwise miscount, and stop running real immediates. */
  readonly _destroyed = true;
  readonly #cancel: Cancel;

  constructor(owner: SimulatedProcess, callback: Callable, args: readonly unknown[] = []) {
    super();
    const context = new AsyncResource("Rollcall");
    const { clock, lastImmediate } = owner;
    const depth = lastImmediate.atMs === clock.now().monotonicMs ? lastImmediate.depth + 1 : 0;
    this.#cancel = owner.after(depth < MAX_INSTANT_IMMEDIATES ? 0 : 1, "a timer's callback", () => {
      owner.lastImmediate = { atMs: clock.now().monotonicMs, depth };
      context.runInAsyncScope(callback, this, ...args);
    });
  }

  close(): this {
    this.#cancel();
    return this;
  }
}

export class Timeout extends VirtualTimer {
  readonly #delayMs: number;
  readonly #repeats: boolean;
  readonly #id: number;
  readonly #context = new AsyncResource("Rollcall");
  #owner: SimulatedProcess;
  #callback: (() => void) | undefined;
  #cancel: Cancel | undefined;
  #isInBackground = false;

  constructor(owner: SimulatedProcess, [callback, delay, ...args]: readonly unknown[], repeats = false) {
    super();
    const delayMs = Number(delay);
    if (delayMs > MAX_TIMER_MS)
      process.emitWarning(
        `A timer of ${Math.round(delayMs)} ms is too long for Node.js, and fires after 1 ms.`,
        "TimeoutOverflowWarning",
      );
    this.#delayMs = delayMs >= 1 && delayMs <= MAX_TIMER_MS ? Math.trunc(delayMs) : 1;
    this.#repeats = repeats;
    this.#id = owner.sandbox.nextTimerId();
    this.#owner = owner;
    this.#callback = () => Reflect.apply(callback as Callable, this, args);
    this.refresh();
  }

  /** The real `clearTimeout` erases this property, so a reference to it from before the simulation works too. */
  get _onTimeout(): unknown {
    return this.#callback;
  }

  set _onTimeout(_erased: unknown) {
    this.close();
  }

  /** Keeps the real `clearTimeout` from searching its own lists. */
  get _destroyed(): boolean {
    return this.#callback === undefined;
  }

  refresh(): this {
    if (this.#callback === undefined) return this;
    this.#cancel?.();
    // A package may keep one timer for good, and refresh it in a later run or after the simulation.
    if (this.#owner.sandbox.isOver) this.#owner = currentProcess() ?? this.#owner;
    this.#cancel = this.#owner.sandbox.isOver
      ? realClock.after(this.#delayMs, () => this.#fire())
      : this.#owner.after(this.#delayMs, "a timer's callback", () => this.#fire(), this.#isInBackground);
    return this;
  }

  /** Makes the timer stand still in skipped time. For the heartbeat of the channel client, which has no `Clock`. */
  toBackground(): void {
    this.#isInBackground = true;
    this.refresh();
  }

  close(): this {
    this.#callback = undefined;
    this.#cancel?.();
    this.#owner.sandbox.numberedTimers.delete(String(this.#id));
    return this;
  }

  [Symbol.toPrimitive](): number {
    if (this.#callback !== undefined) this.#owner.sandbox.numberedTimers.set(String(this.#id), this);
    return this.#id;
  }

  #fire(): void {
    const { sandbox } = this.#owner;
    const run = (): void => this.#callback?.();
    this.#cancel = undefined;
    this.#context.runInAsyncScope(sandbox.isOver ? run : this.#owner.wrap(run));
    if (this.#repeats) this.refresh();
    else if (this.#cancel === undefined) sandbox.numberedTimers.delete(String(this.#id));
  }
}

const CALLBACK_TIMERS = {
  setTimeout: withFunction(({ caller, args }) => new Timeout(caller, args)),
  setInterval: withFunction(({ caller, args }) => new Timeout(caller, args, true)),
  setImmediate: withFunction(({ caller, args }) => new Immediate(caller, args[0] as Callable, args.slice(1))),
  clearTimeout: clear,
  clearInterval: clear,
  clearImmediate: clear,
};

export function replaceTimers(): Restore[] {
  const afterDelay = (call: Call, value: unknown, options: unknown): unknown =>
    wait(call, options, value, (done) => new Timeout(call.caller, [done, call.args[0]]));
  const afterTurn = (call: Call): unknown =>
    wait(call, call.args[1], call.args[0], (done) => new Immediate(call.caller, done));
  return [
    ...replace(globalThis, CALLBACK_TIMERS),
    ...replace(timers, CALLBACK_TIMERS),
    ...replace(timersPromises, {
      setTimeout: (call) => afterDelay(call, call.args[1], call.args[2]),
      setImmediate: afterTurn,
      setInterval: ({ caller, args, real }) => (areValid(args[2]) ? ticks(caller, args) : real(...args)),
    }),
    ...replace(timersPromises.scheduler, {
      wait: (call) => afterDelay(call, undefined, call.args[1]),
      yield: afterTurn,
    }),
    ...replace(AbortSignal, { timeout: timeoutSignal }),
  ];
}

function withFunction(start: (call: Call) => VirtualTimer): (call: Call) => unknown {
  return (call) => (typeof call.args[0] === "function" ? start(call) : call.real(...call.args));
}

function clear({ caller, args: [given], real }: Call): void {
  const timer = typeof given === "object" ? given : caller.sandbox.numberedTimers.get(String(given));
  if (timer instanceof VirtualTimer) timer.close();
  else real(given);
}

type WaitOptions = { readonly signal?: AbortSignal; readonly ref?: boolean } | undefined;

function areValid(options: unknown = {}): options is WaitOptions {
  if (typeof options !== "object" || options === null) return false;
  const { signal, ref = true } = options as NonNullable<WaitOptions>;
  return typeof ref === "boolean" && (signal === undefined || "aborted" in Object(signal));
}

function wait(
  call: Call,
  options: unknown,
  value: unknown,
  start: (done: () => void) => VirtualTimer,
): unknown {
  if (!areValid(options) || options?.signal?.aborted) return call.real(...call.args);
  return new Promise((resolve, reject) => {
    const timer = start(() => {
      stopListening?.();
      resolve(value);
    });
    const stopListening = whenAborted(options?.signal, () => {
      stopListening?.();
      timer.close();
      reject(abortError(options?.signal));
    });
  });
}

/** As in Node.js, a slow reader gets the ticks that it has missed. */
async function* ticks(owner: SimulatedProcess, [delay, value, options]: readonly unknown[]): AsyncGenerator {
  const signal = (options as WaitOptions)?.signal;
  let due = 0;
  let wake = (): void => {};
  const tick = (): void => {
    due += 1;
    wake();
  };
  const timer = new Timeout(owner, [tick, delay], true);
  const stopListening = whenAborted(signal, () => {
    timer.close();
    wake();
  });
  try {
    while (signal?.aborted !== true) {
      await new Promise<void>((resolve) => (wake = resolve));
      for (; due > 0; due -= 1) yield value;
    }
    throw abortError(signal);
  } finally {
    timer.close();
    stopListening?.();
  }
}

function abortError(signal: AbortSignal | undefined): Error {
  const error = new Error("The operation was aborted", { cause: signal?.reason });
  return Object.assign(error, { name: "AbortError", code: "ABORT_ERR" });
}

function timeoutSignal({ caller, args: [delay], real }: Call): unknown {
  if (typeof delay !== "number" || delay >>> 0 !== delay) return real(delay);
  const controller = new AbortController();
  const abort = (): void =>
    controller.abort(new DOMException("The operation was aborted due to timeout", "TimeoutError"));
  new Timeout(caller, [abort, delay]);
  return controller.signal;
}
