import { defineNames, type Pid } from "../../../src/index.ts";
import { countOf, firstOf, type Suite } from "../suite.ts";
import { addUsers, cycleOf, type User } from "../users.ts";

const FIRST = 20;

export const names: Suite = {
  name: "names",
  unit: "names",
  sizes: [1_000, 100_000],
  async open(stage, size) {
    const { east, plain } = stage;
    const users = await addUsers(stage, size);
    const nameOf = cycleOf(users.keys());
    const keyOf = cycleOf([...users.values()].map(({ meta }) => `${meta.number}`));
    const pidOf = cycleOf([...users.values()].map(({ pid }) => pid));
    const byPid = new Map([...users.values()].map(({ name, pid }) => [pid, new Set([name])]));
    const typed = east.names.of(defineNames("user"));
    const copyAll = () => Array.from(users.values(), ({ name, pid, meta }) => ({ name, pid, meta }));
    const prefix = `user:${size - 1}`;
    const scan = () => {
      const found: User[] = [];
      for (const user of users.values()) if (user.name.startsWith(prefix)) found.push(user);
      return found;
    };
    const holder = east.spawn();
    const write = plain.replicate("names", users);
    const isFree = plain.serve("claim", (name: string) => !users.has(name));
    const echo = plain.serve("echo", ({ message }: { to: string | undefined; message: number }) => message);
    return [
      {
        name: "whereis",
        ours: (item) => east.names.whereis(nameOf(item)) !== undefined,
        beside: "Map.get",
        baseline: (item) => users.get(nameOf(item)) !== undefined,
      },
      {
        name: "typed whereis",
        ours: (item) => typed.whereis(keyOf(item)) !== undefined,
        beside: "Map.get of prefix and key",
        baseline: (item) => users.get(`user:${keyOf(item)}`) !== undefined,
      },
      {
        name: "namesOf",
        ours: (item) => east.names.namesOf(pidOf(item) as Pid).length === 1,
        beside: "copy from a Map of Sets",
        baseline: (item) => [...(byPid.get(pidOf(item)) ?? [])].length === 1,
      },
      {
        name: `list, the first ${FIRST}`,
        ours: () => countOf(east.names.list(), FIRST) === FIRST,
        // An iterator of the Map itself would show later changes, which `list` does not.
        beside: "snapshot of a Map's values",
        baseline: () => countOf([...users.values()], FIRST) === FIRST,
      },
      {
        name: "list all",
        ours: () => countOf(east.names.list()) >= size,
        beside: "copy of a Map's entries",
        baseline: () => countOf(copyAll()) === size,
      },
      {
        name: "typed list",
        ours: () => countOf(typed.list()) === size,
        beside: "copy of a Map's entries",
        baseline: () => countOf(copyAll()) === size,
      },
      {
        name: "list one by prefix",
        ours: () => countOf(east.names.list({ prefix })) === 1,
        beside: "scan of a Map",
        baseline: () => scan().length === 1,
      },
      {
        name: "open a watch",
        ours: async () => (await firstOf(east.names.watch())).kind === "state",
        beside: "copy of a Map's entries",
        baseline: () => copyAll().length === size,
      },
      {
        name: "register and unregister",
        async ours(item) {
          await east.names.register(`guest:${item}`, holder);
          await east.names.unregister(`guest:${item}`);
          return true;
        },
        beside: "a request and two publishes",
        async baseline(item) {
          const name = `guest:${item}`;
          const isGranted = await isFree(name);
          write(name, { name, pid: holder.pid, meta: { number: item } });
          write(name);
          return isGranted;
        },
      },
      {
        name: "call by name",
        ours: async (item) => (await east.call({ name: nameOf(item) }, item)) === item,
        beside: "Map.get and a request",
        baseline: async (item) => (await echo({ to: users.get(nameOf(item))?.pid, message: item })) === item,
      },
    ];
  },
};
