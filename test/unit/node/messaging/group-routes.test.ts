import { describe, expect, onTestFinished, test, vi } from "vitest";
import { GroupTable } from "../../../../src/groups/group-table.ts";
import { type ClusterNode, createPresence, createPubSub } from "../../../../src/index.ts";
import { DEFAULT_TIMES } from "../../../../src/monitor/settings.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** Starts two nodes. The first has one group member and a cached route. */
async function setUp() {
  const shells = new Shells("routes");
  const [local, remote] = await shells.startAll("a", "b");
  // Only building a route calls serialsOn.
  const serialsOn = vi.spyOn(GroupTable.prototype, "serialsOn");
  onTestFinished(() => serialsOn.mockRestore());
  const publish = () => {
    serialsOn.mockClear();
    return { recipients: local.groups.publish("g", "x"), builds: serialsOn.mock.calls.length };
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

const OTHER_CHANGES: Record<string, (node: ClusterNode) => unknown> = {
  "a join of another group": (node) => node.groups.join("other", node.spawn()),
  "the exit of another group's member": (node) => {
    const member = node.spawn();
    node.groups.join("other", member);
    member.exit();
  },
  "a subscription": (node) => createPubSub(node).subscribe("news", () => {}),
  "a prefix subscription": (node) =>
    createPubSub(node)
      .matching({ prefix: "news:" })
      .subscribe(() => {}),
  "a presence": (node) => createPresence(createPubSub(node)).track(node.spawn(), "room", "ann", {}),
};

describe.each(["local", "remote"] as const)("on the %s node", (where) => {
  test.each(Object.entries(OTHER_CHANGES))("%s keeps the route of a group", async (_, change) => {
    const { shells, nodes, publish } = await setUp();
    await shells.until(Promise.resolve(change(nodes[where])));
    await shells.until(nodes[where].settled());
    expect(publish()).toEqual({ recipients: 1, builds: 0 });
  });

  test("a prefix subscription changes the route of a topic that it covers", async () => {
    const { shells, nodes } = await setUp();
    const heard: unknown[] = [];
    const broadcast = async (message: string) => {
      await shells.until(nodes[where].settled());
      createPubSub(nodes.local).broadcast("news:1", message);
      await shells.run(10);
    };
    await broadcast("before");
    const subscription = createPubSub(nodes[where])
      .matching({ prefix: "news:" })
      .subscribe((message) => heard.push(message));
    await broadcast("during");
    subscription.unsubscribe();
    await broadcast("after");
    expect(heard).toEqual(["during"]);
  });
});

test("publish reuses its route after an update of a member", async () => {
  const { nodes, publish } = await setUp();
  for (const { pid } of nodes.local.groups.members("g")) nodes.local.groups.update("g", pid, () => "new");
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
