import { expect, test } from "vitest";
import { type ClusterNode, defineObject, objectNamed } from "../../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../../src/testing.ts";

const KEYS = [..."abcdefghijkl"];

type Way = "send" | "call" | "handle" | "named";

/** The sender never hosts the type. */
function worldOf(sim: Simulation) {
  const [sender, first, second] = sim.nodes as [ClusterNode, ClusterNode, ClusterNode];
  const handled = new Map(KEYS.map((key) => [key, [] as number[]]));
  const Seat = defineObject("seat", {
    together: (key) => `row ${key}`,
    state: () => 0,
    calls: {
      async add(_, key: string, entry: number) {
        handled.get(key)?.push(entry);
        await sim.sleep(50);
      },
    },
  });
  const sent: number[] = [];
  const answers: Promise<unknown>[] = [];
  const addToAll = (way: Way): void => {
    const entry = sent.length;
    sent.push(entry);
    for (const key of KEYS) {
      const message = { call: "add", args: [key, entry] };
      const type = way === "named" ? objectNamed<typeof Seat>("seat") : Seat;
      if (way === "send") sender.send({ object: "seat", key }, message);
      else if (way === "call") answers.push(sender.call({ object: "seat", key }, message));
      else answers.push(sender.object(type, key).add(key, entry));
    }
  };
  const expectOrder = async (): Promise<void> => {
    await Promise.all(answers);
    await sim.eventually(() => [...handled.values()].every(({ length }) => length >= sent.length));
    for (const entries of handled.values()) expect(entries).toEqual(sent);
  };
  return { first, second, Seat, addToAll, expectOrder };
}

test.each<{ ways: Way[]; isEarly: boolean }>([
  { ways: ["send", "handle", "send"], isEarly: false },
  { ways: ["handle", "send", "named", "call", "handle"], isEarly: false },
  { ways: ["named", "call", "handle", "send"], isEarly: true },
])("G2: $ways keep their order with `together` (before any host: $isEarly)", async ({ isEarly, ways }) => {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const { addToAll, expectOrder, first, Seat, second } = worldOf(sim);
      if (isEarly) ways.forEach(addToAll);
      for (const node of [first, second]) node.host(Seat);
      await sim.sleep(500);
      ways.forEach(addToAll);
      await expectOrder();
    },
  });
});

test.each(["joins", "leaves"])(
  "G2: sends keep their order with `together` while a host %s",
  async (event) => {
    await simulate({
      seeds: 1,
      nodes: 4,
      async workload(sim) {
        const { addToAll, expectOrder, first, Seat, second } = worldOf(sim);
        first.host(Seat);
        const leaver = second.host(Seat);
        await sim.sleep(500);
        for (let round = 0; round < 40; round += 1) {
          if (round === 10 && event === "leaves") void leaver.close();
          if (round === 0 && event === "joins") sim.nodes[3]?.host(Seat, { deployment: 1 });
          addToAll("send");
          await sim.sleep(1);
        }
        await expectOrder();
      },
    });
  },
);
