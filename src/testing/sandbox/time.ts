import type { Now } from "../../kernel/time/clock.ts";
import { currentProcess, type SimulatedProcess } from "./process.ts";
import { type Call, type Restore, redefine, replace } from "./replace.ts";

/** Virtual time stands still while code runs. So many readings of one instant come from a loop that waits for it to move. */
const MAX_READINGS = 3_000_000;
/** Multiples of a power of two subtract exactly, so a timer of 50 ms never seems to take 49.999… */
const STEPS_PER_MS = 1_024;
const NS_PER_SECOND = 1_000_000_000n;

const readings = { atMs: -1, count: 0 };

export function replaceClocks(): Restore[] {
  readings.count = 0;
  const { timeOrigin } = performance;
  return [
    ...replaceDate(),
    ...replaceDefaultDates(),
    ...replaceTemporal(),
    ...replace(performance, { now: ({ caller }) => monotonicMs(caller) }),
    redefine(performance, "timeOrigin", {
      get() {
        const now = currentProcess()?.clock.now();
        return now === undefined ? timeOrigin : Math.round(now.wallMs - now.monotonicMs);
      },
    }),
    ...replace(process.hrtime, { bigint: ({ caller }) => nanoseconds(caller) }),
    ...replace(process, {
      uptime: ({ caller }) => monotonicMs(caller) / 1_000,
      hrtime({ caller, args, real }) {
        real(...args);
        const [seconds, rest] = (args[0] ?? [0, 0]) as [number, number];
        const passed = nanoseconds(caller) - BigInt(seconds) * NS_PER_SECOND - BigInt(rest);
        return [Number(passed / NS_PER_SECOND), Number(passed % NS_PER_SECOND)];
      },
    }),
  ];
}

/** Dates keep the real prototype, so `instanceof` and comparisons work across the simulation's boundary. Earlier subclasses stay real. */
function replaceDate(): Restore[] {
  const value: DateConstructor = new Proxy(Date, {
    construct(real, args, subclass) {
      const given = args.length === 0 ? orNow(undefined) : args;
      return Reflect.construct(real, given, subclass === value ? real : subclass);
    },
    apply: () => new value().toString(),
  });
  return [
    ...replace(Date, { now: ({ caller }) => wallMs(caller) }),
    redefine(Date.prototype, "constructor", { value }),
    redefine(globalThis, "Date", { value }),
  ];
}

/** Node.js has `Temporal` from version 26 on, unless it was built without it. */
function replaceTemporal(): Restore[] {
  const { Instant, Now } = Reflect.get(globalThis, "Temporal") ?? {};
  if (Now === undefined) return [];
  const instant = ({ caller }: Call) => Instant.fromEpochMilliseconds(wallMs(caller));
  // `timeZone` is the name in the draft that older versions have with `--harmony-temporal`.
  const localZone = () => Now.timeZoneId?.() ?? Now.timeZone();
  const zoned = (call: Call) => instant(call).toZonedDateTimeISO(call.args[0] ?? localZone());
  return replace(Now, {
    instant,
    zonedDateTimeISO: zoned,
    plainDateTimeISO: (call) => zoned(call).toPlainDateTime(),
    plainDateISO: (call) => zoned(call).toPlainDate(),
    plainTimeISO: (call) => zoned(call).toPlainTime(),
  });
}

function replaceDefaultDates(): Restore[] {
  const { prototype } = Intl.DateTimeFormat;
  const real = Object.getOwnPropertyDescriptor(prototype, "format")?.get;
  // Fake timers have replaced the class.
  if (real === undefined) return [];
  return [
    ...replace(prototype, { formatToParts: ({ args, real }) => real(...orNow(args[0])) }),
    redefine(prototype, "format", {
      get() {
        const format = real.call(this);
        return (date: unknown) => format(...orNow(date));
      },
    }),
  ];
}

/** Returns the arguments for a function whose date defaults to the present. */
function orNow(date: unknown): unknown[] {
  if (date !== undefined) return [date];
  const caller = currentProcess();
  return caller === undefined ? [] : [wallMs(caller)];
}

export function wallMs(caller: SimulatedProcess): number {
  const now = read(caller);
  // The wall clock's own fraction is too coarse: it could round differently before and after a timer.
  return Math.round(now.wallMs - now.monotonicMs) + Math.floor(rounded(now.monotonicMs));
}

function monotonicMs(caller: SimulatedProcess): number {
  return rounded(read(caller).monotonicMs);
}

function nanoseconds(caller: SimulatedProcess): bigint {
  return (BigInt(monotonicMs(caller) * STEPS_PER_MS) * 1_000_000n) / BigInt(STEPS_PER_MS);
}

function rounded(ms: number): number {
  return Math.round(ms * STEPS_PER_MS) / STEPS_PER_MS;
}

function read({ clock, name, sandbox }: SimulatedProcess): Now {
  const now = clock.now();
  readings.count = now.monotonicMs === readings.atMs ? readings.count + 1 : 0;
  readings.atMs = now.monotonicMs;
  if (readings.count < MAX_READINGS) return now;
  const error = new Error(
    `The clock was read ${MAX_READINGS} times at one instant. Virtual time passes only while code waits: await a timer in the loop.`,
  );
  sandbox.fail(name, "a loop waits for the clock", error);
  throw error;
}
