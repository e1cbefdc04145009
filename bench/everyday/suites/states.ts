import { defineObject, memoryObjects, type States } from "../../../src/index.ts";
import { type Suite, times } from "../suite.ts";

const PAGE = 1_000;

export const states: Suite = {
  name: "states",
  unit: "objects",
  sizes: [100, 10_000],
  async open(stage, size) {
    const { east, west, plain } = stage;
    const records = times(size, (number) => ({ key: `cart-${number}`, state: { items: ["tea"], number } }));
    const lines = records.map((record) => `${JSON.stringify(record)}\n`).join("");
    const definition = { state: () => ({}), calls: {} };
    west.host(defineObject("stored", definition), { store: memoryObjects() });
    west.host(defineObject("unstored", definition));
    await stage.settle();
    const [stored, unstored] = [east.states("stored"), east.states("unstored")];
    for (const each of [stored, unstored]) await each.import(lines);
    const saved = new Map(records.map(({ key, state }) => [key, JSON.stringify(state)]));
    const pageOf = (number: number) => records.slice(number * PAGE, (number + 1) * PAGE);
    const askKeys = plain.serve("keys", (number: number) => pageOf(number).map(({ key }) => key));
    plain.serve("export", (number: number) =>
      pageOf(number).map(({ key }) => ({ key, state: JSON.parse(saved.get(key) ?? "") })),
    );
    plain.serve(
      "import",
      ({ key, state }: (typeof records)[number]) => saved.set(key, JSON.stringify(state)).size,
    );
    const keysInPages = {
      beside: "a request for each page",
      async baseline() {
        let count = 0;
        for (let number = 0; number * PAGE < size; number += 1) count += (await askKeys(number)).length;
        return count === size;
      },
    };
    const hasAll = (output: string): boolean => output.split("\n").length === size + 1;
    // Each import has new states, because one that is already there is not saved again.
    const changed = (item: number): string => lines.replaceAll("tea", `tea ${item}`);
    return [
      {
        name: "list all keys, memory store",
        ours: async () => (await countKeys(stored)) === size,
        ...keysInPages,
      },
      {
        name: "list all keys, no store",
        ours: async () => (await countKeys(unstored)) === size,
        ...keysInPages,
      },
      {
        name: "rollcall states export",
        ours: async () => hasAll(await stage.command(["states", "export", "stored"])),
        beside: "a script that prints pages",
        baseline: async () => hasAll(await stage.script(["pages", "export"])),
      },
      {
        name: "rollcall states import",
        async ours(item) {
          const output = await stage.command(
            ["states", "import", "stored", "--overwrite", "--json"],
            changed(item),
          );
          return JSON.parse(output).imported === size;
        },
        beside: "a script with a request for each",
        baseline: async (item) => Number(await stage.script(["lines", "import"], changed(item))) === size,
      },
    ];
  },
};

async function countKeys(states: States): Promise<number> {
  let count = 0;
  let after: string | undefined;
  do {
    const page = await states.list({ after, limit: PAGE });
    count += page.keys.length;
    after = page.next;
  } while (after !== undefined);
  return count;
}
