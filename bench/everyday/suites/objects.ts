import { open, rename } from "node:fs/promises";
import { join } from "node:path";
import { defineObject, fileObjects, memoryObjects, type ObjectStore } from "../../../src/index.ts";
import { type Suite, times } from "../suite.ts";

export const objects: Suite = {
  name: "objects",
  unit: "rows in the state",
  sizes: [10, 1_000],
  async open({ around, east, west, plain }, size) {
    const initial = () => ({
      count: 0,
      rows: times(size, (id) => ({ id, title: `row ${id}`, done: false })),
    });
    const host = (name: string, store: ObjectStore) => {
      const type = defineObject(name, {
        state: initial,
        calls: { add: (self) => ++self.state.count },
        reads: { size: (state) => state.rows.length },
      });
      west.host(type, { store });
      return (key: string) => east.object(type, key);
    };
    const inMemory = host("in-memory", memoryObjects());
    const inFiles = host("in-files", fileObjects(join(around.folder, "objects")));
    const states = new Map<string, ReturnType<typeof initial>>();
    const serve = (subject: string, save: (key: string, json: string) => unknown) =>
      plain.serve(subject, async (key: string) => {
        const state = states.get(key) ?? initial();
        states.set(key, state);
        state.count += 1;
        await save(key, JSON.stringify(state));
        return state.count;
      });
    const saved = new Map<string, string>();
    const addInMemory = serve("memory", (key, json) => saved.set(key, json));
    const addInFile = serve("file", (key, json) => writeDurably(join(around.folder, key), json));
    const read = plain.serve("read", (key: string) => states.get(key)?.rows.length ?? size);
    return [
      {
        name: "read",
        ours: async () => (await inMemory("one").size()) === size,
        beside: "a request",
        baseline: async () => (await read("one")) === size,
      },
      {
        name: "change, memory store",
        ours: async () => (await inMemory("one").add()) > 0,
        beside: "a request, and stringify",
        baseline: async () => (await addInMemory("one")) > 0,
      },
      {
        name: "change, file store",
        ours: async () => (await inFiles("one").add()) > 0,
        beside: "a request, write, fsync and rename",
        baseline: async () => (await addInFile("one")) > 0,
      },
      {
        name: "first change, file store",
        ours: async (item) => (await inFiles(`new-${item}`).add()) === 1,
        beside: "a request, write, fsync and rename",
        baseline: async (item) => (await addInFile(`new-${item}`)) === 1,
      },
    ];
  },
};

async function writeDurably(path: string, text: string): Promise<void> {
  const file = await open(`${path}.new`, "w");
  await file.writeFile(text);
  await file.sync();
  await file.close();
  await rename(`${path}.new`, path);
}
