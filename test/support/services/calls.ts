import { expect } from "vitest";
import {
  type ClusterNode,
  type ServiceCallOptions,
  type ServiceHandle,
  serviceNamed,
} from "../../../src/index.ts";
import { type Job, type Jobs, SERVICE } from "./jobs.ts";

export const KIB = 1024;
export const upTo = (length: number): number[] => Array.from({ length }, (_, index) => index);
export const countOf = (values: readonly unknown[], wanted: unknown): number =>
  values.filter((value) => value === wanted).length;

/** A job that runs on instance `a` until its signal aborts. */
export const untilAborted = (id: string): Job => ({ id, heldBy: ["a"], obeysSignal: true });

/** Keeps calls, reads and streams going. The returned function stops them, and resolves with their errors. */
export function startLoad(jobs: ServiceHandle<Jobs>): () => Promise<unknown[]> {
  const errors: unknown[] = [];
  let isStopped = false;
  const uses = [
    () => jobs.write({ id: "load" }),
    () => jobs.read({ id: "load" }),
    async () => expect(await readAll(jobs.count({ id: "load" }, 3, 0))).toStrictEqual(upTo(3)),
  ];
  const loops = [...uses, ...uses].map(async (use) => {
    while (!isStopped && errors.length === 0) await use().catch((error: unknown) => errors.push(error));
  });
  return async () => {
    isStopped = true;
    await Promise.all(loops);
    return errors;
  };
}

export function jobsOf(node: ClusterNode, options?: ServiceCallOptions): ServiceHandle<Jobs> {
  return node.service(serviceNamed<Jobs>(SERVICE), options);
}

/** Returns the ids `prefix-0`, `prefix-1` and so on. */
export function idsOf(prefix: string, length: number): string[] {
  return Array.from({ length }, (_, index) => `${prefix}-${index}`);
}

/** Resolves with the answer or the error, so that a call can fail before the test looks at it. */
export function resultOf(call: Promise<unknown>): Promise<unknown> {
  return call.catch((error: unknown) => error);
}

/** Reads a stream to its end, and returns the numbers that it delivered. It awaits `onValue` after each. */
export async function readAll(
  stream: AsyncIterable<{ readonly index: number }>,
  onValue?: (index: number) => unknown,
): Promise<number[]> {
  const indexes: number[] = [];
  for await (const { index } of stream) {
    indexes.push(index);
    await onValue?.(index);
  }
  return indexes;
}
