import { expect, test } from "vitest";
import { EntriesByProcess, NameEntry } from "../../../../src/global/table/name-entry.ts";
import type { NodeId } from "../../../../src/kernel/ids.ts";
import { ByteBudget } from "../../../../src/kernel/memory/byte-budget.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import type { Stamp } from "../../../../src/kernel/time/hybrid-logical-clock.ts";
import { Value } from "../../../../src/kernel/values/value.ts";

const COMMON = {
  name: "x",
  id: 0,
  meta: Value.undefined,
  stamp: "0".repeat(13) as Stamp,
  claim: 0,
  supersedes: [],
  was: 0,
};
const numbers = (entries: readonly NameEntry[]) => entries.map(({ sequence }) => sequence);

test("a process's names stay in registration order when some of them are removed", () => {
  const random = new SeededRandom("own entries");
  const own = new EntriesByProcess(new ByteBudget("tableBytes", Number.POSITIVE_INFINITY));
  const live: NameEntry[] = [];
  for (let sequence = 1; sequence <= 1_000; sequence += 1) {
    const addsOfFour = sequence % 200 < 80 ? 3 : 1;
    if (live.length === 0 || random.u32() % 4 < addsOfFour) {
      const entry = NameEntry.of("a" as NodeId, sequence, { ...COMMON, serial: 1 + (random.u32() % 3) });
      live.push(entry);
      own.add(entry);
    } else for (const entry of live.splice(random.u32() % live.length, 1)) own.remove(entry);
    expect(numbers(own.of(1))).toEqual(numbers(live.filter(({ serial }) => serial === 1)));
    expect(numbers(own.all()).sort((left, right) => left - right)).toEqual(numbers(live));
  }
});
