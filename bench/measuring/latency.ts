import type { Findings } from "../contest.ts";
import { percentile } from "../results/statistics.ts";

export const P99 = "p99, µs";

/** Does one after the other, and finds how many microseconds half of them take at most. */
export async function oneByOne(items: number, send: (item: number) => Promise<unknown>): Promise<Findings> {
  const tookUs = new Float64Array(items);
  for (let item = 0; item < items; item += 1) {
    const began = process.hrtime.bigint();
    await send(item);
    tookUs[item] = Number(process.hrtime.bigint() - began) / 1_000;
  }
  return latenciesOf(tookUs);
}

export function latenciesOf(tookUs: Iterable<number>): Findings {
  return { figure: percentile(tookUs, 0.5), extras: { [P99]: percentile(tookUs, 0.99) } };
}
