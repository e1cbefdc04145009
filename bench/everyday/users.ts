import type { Process } from "../../src/index.ts";
import { fillNames } from "../load/filling.ts";
import type { Stage } from "./stage.ts";
import { times } from "./suite.ts";

export interface User {
  readonly name: string;
  readonly pid: string;
  readonly meta: { readonly number: number };
}

export const USERS = "users";
const SAMPLE = 1_000;

/** Spawns processes in the west that echo calls, each with a name and in one group. Returns the baselines' table of them. */
export async function addUsers({ west }: Stage, count: number): Promise<Map<string, User>> {
  const processes = times(count, () => west.spawn((message) => message));
  const users = processes.map(({ pid }, number) => ({ name: `user:${number}`, pid, meta: { number } }));
  await fillNames(
    west,
    count,
    (number) => `user:${number}`,
    (number) => processes[number] as Process,
    (number) => ({ number }),
  );
  for (const [number, process] of processes.entries()) west.groups.join(USERS, process, { meta: { number } });
  return new Map(users.map((user) => [user.name, user]));
}

/** Returns a function that yields a sample of the names in turn. It is small enough for the warm-up to read all of it. */
export function cycleOf(names: Iterable<string>): (item: number) => string {
  const all = [...names];
  const sample = all.filter((_, index) => index % Math.ceil(all.length / SAMPLE) === 0);
  return (item) => sample[item % sample.length] as string;
}
