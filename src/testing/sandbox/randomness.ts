import nodeCrypto from "node:crypto";
import type { Random } from "../../kernel/random.ts";
import type { SimulatedProcess } from "./process.ts";
import { type Call, type Callable, type Restore, replace } from "./replace.ts";
import { wallMs } from "./time.ts";
import { Immediate } from "./timers.ts";

/** The real functions run first, to check the arguments. Their result is then overwritten. */
export function replaceRandomness(): Restore[] {
  const { randomFillSync } = nodeCrypto;
  const randomUUID = ({ caller }: Call): string => uuid(caller.random);
  const fillPart = ({ caller, args }: Call): unknown => {
    Reflect.apply(randomFillSync, undefined, args);
    return fill(caller, ...(args as [ArrayBufferView, number?, number?]));
  };
  const overwrite = ({ caller, args, real }: Call): unknown => fill(caller, real(...args) as Buffer);
  return [
    ...replace(Math, { random: ({ caller }) => double(caller.random) }),
    // `getRandomValues` of node:crypto cannot be replaced, but it calls that of `webcrypto`.
    ...[...new Set([globalThis.crypto ?? {}, nodeCrypto.webcrypto])].flatMap((owner) =>
      replace(owner, { randomUUID, getRandomValues: overwrite }),
    ),
    ...replace(nodeCrypto, {
      randomUUID,
      randomUUIDv7({ caller, args, real }) {
        real(...args);
        const time = wallMs(caller).toString(16).padStart(12, "0");
        return `${time.slice(0, 8)}-${time.slice(8)}-7${uuid(caller.random).slice(15)}`;
      },
      randomBytes: withCallback(overwrite),
      randomFillSync: fillPart,
      randomFill: (call) =>
        typeof call.args.at(-1) === "function" ? withCallback(fillPart)(call) : call.real(...call.args),
      randomInt: withCallback(({ caller, args, real }) => {
        real(...args);
        const [min, max] = (args[1] === undefined ? [0, args[0]] : args) as [number, number];
        return min + Math.floor(double(caller.random) * (max - min));
      }),
    }),
  ];
}

/** Adds the form of a function that passes its result to a callback. */
function withCallback(draw: (call: Call) => unknown): (call: Call) => unknown {
  return (call) => {
    const callback = call.args.at(-1);
    if (typeof callback !== "function") return draw(call);
    const result = draw({ ...call, args: call.args.slice(0, -1) });
    return void new Immediate(call.caller, callback as Callable, [null, result]);
  };
}

/** A number from 0 to below 1, with 53 random bits. */
function double(random: Random): number {
  return ((random.u32() >>> 11) * 2 ** 32 + random.u32()) / 2 ** 53;
}

/** `offset` and `size` count elements. */
function fill<T extends ArrayBufferView | ArrayBuffer>(
  caller: SimulatedProcess,
  target: T,
  offset = 0,
  size?: number,
): T {
  const bytes = ArrayBuffer.isView(target)
    ? new Uint8Array(target.buffer, target.byteOffset, target.byteLength)
    : new Uint8Array(target as ArrayBuffer);
  const width = (target as Partial<Uint8Array>).BYTES_PER_ELEMENT ?? 1;
  const end = size === undefined ? bytes.length : (offset + size) * width;
  const random = caller.randomForBytes(end - offset * width);
  for (let index = offset * width; index < end; index += 1) bytes[index] = random.u32();
  return target;
}

function uuid(random: Random): string {
  const digits = Buffer.from(Array.from({ length: 15 }, () => random.u32())).toString("hex");
  const variant = "89ab"[random.u32() % 4];
  return digits.replace(/(.{8})(.{4})(.{3})(.{3})/, (_, a, b, c, d) => `${a}-${b}-4${c}-${variant}${d}-`);
}
