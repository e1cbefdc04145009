import { expect, onTestFinished, test, vi } from "vitest";
import { GroupTable } from "../../../../src/groups/group-table.ts";
import { DEFAULT_TIMES } from "../../../../src/monitor/settings.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** Starts two nodes. The first has one group member and a cached route. */
async function setUp() {
  const shells = new Shells("routes");
  const [local, remote] = await shells.startAll("a", "b");
  // Only building a route calls pidsOn.
  const pidsOn = vi.spyOn(GroupTable.prototype, "pidsOn");
  onTestFinished(() => pidsOn.mockRestore());
  const publish = () => {
    pidsOn.mockClear();
    return { recipients: local.groups.publish("g", "x"), builds: pidsOn.mock.calls.length };
  };
  local.groups.join(
    "g",
    local.spawn(() => {}),
  );
  expect(publish()).toEqual({ recipients: 1, builds: 1 });
  return { shells, nodes: { local, remote }, publish };
}

test("publish reuses its route after a name registration", async () => {
  const { shells, nodes, publish } = await setUp();
  await shells.until(nodes.local.names.register("svc", nodes.local.spawn()));
  expect(publish()).toEqual({ recipients: 1, builds: 0 });
});

test("publish reuses its route after heartbeats", async () => {
  const { shells, publish } = await setUp();
  await shells.run(3 * DEFAULT_TIMES.heartbeatMs);
  expect(publish()).toEqual({ recipients: 1, builds: 0 });
});

test.each(["local", "remote"] as const)(
  "publish rebuilds its route once after a %s join or leave",
  async (where) => {
    const { shells, nodes, publish } = await setUp();
    const node = nodes[where];
    const member = node.spawn(() => {});
    node.groups.join("g", member);
    await shells.until(node.settled());
    expect(publish()).toEqual({ recipients: 2, builds: 1 });
    expect(publish()).toEqual({ recipients: 2, builds: 0 });
    node.groups.leave("g", member);
    await shells.until(node.settled());
    expect(publish()).toEqual({ recipients: 1, builds: 1 });
  },
);
