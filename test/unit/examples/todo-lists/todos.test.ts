import { expect, test } from "vitest";
import { List, Person } from "../../../../examples/todo-lists/todos.ts";
import { failureOf, startCluster } from "../../features/objects/cluster.ts";

const [ann, eve] = [{ id: "ann" }, { id: "eve" }];

test("sharing a todo list succeeds on retry after the friend's node crashed during the first attempt", async () => {
  const { nodes, shells, store } = await startCluster("todo friends", "a", "b", "c");
  const [a, b, c] = nodes;
  a.host(List);
  b.host(Person, { store });
  const party = c.object(List, "party", { timeoutMs: 60_000 });
  await shells.until(party.create({ title: "Party" }, ann));
  store.stall();
  const failure = failureOf(party.share({ friend: "bob" }, ann));
  await shells.run(100);
  // Bob must be able to read the list as soon as it can appear on his page.
  expect(await shells.until(party.all("bob"))).toMatchObject({ title: "Party" });
  shells.network.kill("b");
  await shells.run(2_000);
  store.heal();
  expect(await shells.until(failure)).not.toMatchObject({ cause: { code: "REFUSED" } });
  a.host(Person, { store });
  await shells.until(party.share({ friend: "bob" }, ann));
  expect(await shells.until(party.all("bob"))).toMatchObject({ members: ["ann", "bob"] });
  expect(await shells.until(c.object(Person, "bob").lists())).toEqual(["party"]);
});

test("only members can see or change a todo list", async () => {
  const { nodes, shells } = await startCluster("todo strangers", "a");
  const [a] = nodes;
  for (const type of [Person, List]) a.host(type);
  const party = a.object(List, "party");
  await shells.until(party.create({ title: "Party" }, ann));
  const text = { todo: "1", text: "m" };
  const refused = [
    party.all("eve"),
    party.add(text, eve),
    party.write(text, eve),
    party.tick({ todo: "1", done: true }, eve),
    party.share({ friend: "eve" }, eve),
    party.unshare("ann", eve),
    party.create({ title: "Mine" }, eve),
    party.write({ todo: "1", text: "m".repeat(201) }, ann),
  ];
  expect(await shells.until(Promise.all(refused.map(failureOf)))).toMatchObject([
    ...Array(6).fill({ cause: { code: "REFUSED", message: "eve does not have this list." } }),
    { cause: { code: "REFUSED", message: "This list exists already." } },
    { cause: { code: "INVALID_ARGUMENT" } },
  ]);
  expect(await shells.until(party.all("ann"))).toEqual({ title: "Party", members: ["ann"], todos: [] });
});
