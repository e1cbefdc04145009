// Backlogs that a short fault or a deploy leaves behind.
import { equal } from "node:assert/strict";
import { keepNewest, type Process } from "../../../src/index.ts";
import { sendInLanes } from "../../load/sending.ts";
import { Arrivals } from "../../measuring/arrivals.ts";
import { inTurns, range, type Scenario, takeTurn } from "./scenario.ts";

const LANES = 256;

/** Names with `keepNewest` that have two holders after a split. */
const clashes: Scenario = {
  name: "clashes",
  size: 20_000,
  async run({ here, there, split }, size) {
    const older = await inTurns(size, () => there.spawn());
    const newer = await inTurns(size, () => here.spawn());
    const options = { resolve: keepNewest };
    await sendInLanes(size, LANES, (item) =>
      there.names.register(`name-${item}`, older[item] as Process, options),
    );
    await there.settled();
    await split(() =>
      sendInLanes(size, LANES, (item) =>
        here.names.register(`name-${item}`, newer[item] as Process, options),
      ),
    );
    await Promise.all(range(size, (item) => Promise.race([older[item]?.exited, newer[item]?.exited])));
    equal(newer.filter(({ signal }) => signal.aborted).length, 0, "keepNewest ended newer holders.");
  },
};

/** Waiters on both nodes for one strict or ordinary name, whose holder exits. */
function queueFor(kind: "names" | "strictNames"): Scenario["run"] {
  return async ({ here, there }, size) => {
    const holder = there.spawn();
    await there[kind].register("lock", holder);
    const turns = range(size, (item) => takeTurn(item % 2 === 0 ? here : there, kind));
    await here.settled();
    holder.exit();
    await Promise.all(turns);
  };
}

/** Members that join at once, and each await `settled()`. */
const settled: Scenario = {
  name: "settled",
  size: 15_000,
  async run({ here, there }, size) {
    const join = (): Promise<void> => {
      here.groups.join("group", here.spawn());
      return here.settled();
    };
    await Promise.all(range(size, join));
    equal(there.groups.count("group"), size);
  },
};

/** Concurrent `update()` calls for one name on the other node. */
const updates: Scenario = {
  name: "updates",
  size: 1_000,
  async run({ here, there }, size) {
    await there.names.register("name", there.spawn(), { meta: 0 });
    await there.settled();
    await Promise.all(range(size, () => here.names.update("name", (count) => Number(count) + 1)));
    equal(there.names.whereis("name")?.meta, size);
  },
};

/** Prefix watches that each lose a name when the other node drains. */
const prefixWatches: Scenario = {
  name: "prefixWatches",
  size: 5_000,
  async run({ here, there }, size) {
    const readers = await inTurns(size, async (item) => {
      for await (const { kind } of here.names.watch({ prefix: `tenant-${item}:` }))
        if (kind === "unregistered") break;
    });
    await sendInLanes(size, LANES, (item) => there.names.register(`tenant-${item}:device`, there.spawn()));
    await there.settled();
    await Promise.all([there.drain(), ...readers]);
  },
};

/** Singletons on a draining node, whose `stop` blocks for 10 ms. */
const singletons: Scenario = {
  name: "singletons",
  size: 1_000,
  async run({ here, there }, size) {
    const stop = (): string => {
      // Blocks for 10 ms without using processor time, which would hide Rollcall's own.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
      return "state";
    };
    await Promise.all(range(size, (item) => there.singleton(`job-${item}`, () => ({ stop })).ready()));
    await there.settled();
    const starts = new Arrivals();
    starts.expect(size);
    let states = 0;
    await inTurns(size, (item) =>
      here.singleton(`job-${item}`, ({ handed }) => {
        if (handed !== undefined) states += 1;
        starts.add();
      }),
    );
    await here.settled();
    await Promise.all([there.drain(), starts.completion]);
    equal(states, size, `${size - states} singletons lost their state.`);
  },
};

export const BACKLOGS: readonly Scenario[] = [
  clashes,
  { name: "lockQueue", size: 3_000, needsLeases: true, run: queueFor("strictNames") },
  { name: "nameQueue", size: 3_000, run: queueFor("names") },
  settled,
  updates,
  prefixWatches,
  singletons,
];
