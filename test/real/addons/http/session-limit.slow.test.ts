import { expect, test, vi } from "vitest";
import { ServiceFixture } from "../../../support/http/service-fixture.ts";

test("the HTTP server checks a session's quota without listing all its registrations on every request", async () => {
  const holdings = 100;
  await using fixture = await ServiceFixture.start();
  const { client, node } = await fixture.serve({ limits: { holdings } });
  const session = await client.openSession();
  const put = async (path: string) => (await session.ask("PUT", path)).status;
  const lists = [vi.spyOn(node.names, "namesOf"), vi.spyOn(node.groups, "groupsOf")];
  for (let item = 0; item < holdings / 2; item += 1)
    expect([await put(`/names/${item}`), await put(`/groups/${item}`)]).toEqual([201, 201]);
  const listed = lists.flatMap(({ mock }) => mock.results.flatMap(({ value }) => value));
  expect(listed.length).toBeLessThan(2 * holdings);
  expect(await put("/names/more")).toBe(429);
  await session.ask("DELETE", "/names/0");
  expect([await put("/groups/more"), await put("/groups/most")]).toEqual([201, 429]);
});

test("an HTTP session at its group limit can still rejoin one of its groups", async () => {
  await using fixture = await ServiceFixture.start();
  const { client, node } = await fixture.serve({ limits: { holdings: 1 } });
  const session = await client.openSession();
  for (const meta of [1, 2]) expect((await session.ask("PUT", "/groups/a", { meta })).status).toBe(201);
  expect(node.groups.members("a")).toMatchObject([{ meta: 2, joins: 1 }]);
});
