import assert from "node:assert/strict";
import type { ClusterNode, GroupEvent, Groups, Member, Selector } from "../../../src/index.ts";
import { assertSameItems, type Cluster, type ModelProcess } from "./cluster.ts";
import { isSelected, KEYS, metaOf, SCOPES, type Scopes, SELECTORS } from "./scopes.ts";
import type { Operations } from "./sequence.ts";
import type { Mirror, Watches } from "./watches.ts";

interface Membership {
  readonly scope: string;
  readonly group: string;
  readonly process: ModelProcess;
  joins: number;
  meta?: number | undefined;
}

function rowOf(group: string, { pid, joins, meta }: Omit<Member, "node">): string {
  return `${group}: ${pid} joins=${joins} meta=${Number(meta)}`;
}

function rowsOf(memberships: readonly Membership[]): string[] {
  return memberships.map(({ group, joins, meta, process }) =>
    rowOf(group, { pid: process.pid, joins, meta }),
  );
}

function apply(mirror: Mirror, event: GroupEvent): void {
  if ("groups" in event) {
    mirror.rows.clear();
    for (const [group, members] of event.groups)
      for (const member of members) apply(mirror, { kind: "joined", group, member });
    return;
  }
  const key = `${event.group}: ${event.member.pid}`;
  const row = rowOf(event.group, event.member);
  if (event.member.meta !== undefined) mirror.advance(key, Number(event.member.meta));
  if (event.kind === "left") mirror.remove(key);
  else if (event.kind === "joined") mirror.add(key, row);
  else {
    assert.notEqual(mirror.rows.get(key), row, `An update of ${row} changed nothing`);
    mirror.update(key, row);
  }
}

/** A node lists the live processes that it reaches, and that have joined more often than they have left. */
export class GroupModel {
  readonly #cluster: Cluster;
  readonly #scopes: Scopes;
  readonly #watches: Watches;
  readonly #memberships = new Map<string, Membership>();
  readonly operations: Operations = [
    [7, () => this.#join()],
    [5, () => this.#leave()],
    [2, () => this.#joinAndLeave()],
    [5, () => this.#update()],
    [2, () => this.#publish()],
    [4, () => this.#watch()],
  ];

  constructor(cluster: Cluster, scopes: Scopes, watches: Watches) {
    this.#cluster = cluster;
    this.#scopes = scopes;
    this.#watches = watches;
  }

  verify(node: ClusterNode): void {
    for (const scope of SCOPES) {
      const { groups } = this.#scopes.on(node, scope);
      const all = this.#seenBy(node, scope);
      assertSameItems(groups.list(), new Set(all.map(({ group }) => group)), `groups in ${scope}`);
      for (const group of KEYS)
        this.#verifyGroup(
          node,
          groups,
          group,
          all.filter((each) => each.group === group),
        );
      for (const process of new Set(all.map((each) => each.process))) {
        const joined = all.filter((each) => each.process === process).map(({ group }) => group);
        assertSameItems(groups.groupsOf(process.pid), joined, `groups of ${process.pid} in ${scope}`);
      }
    }
  }

  #verifyGroup(node: ClusterNode, groups: Groups, group: string, all: readonly Membership[]): void {
    const local = all.filter(({ process }) => process.node === node);
    for (const read of ["members", "sharedMembers", "localMembers"] as const) {
      const rows = groups[read](group).map((member) => rowOf(group, member));
      assertSameItems(rows, rowsOf(read === "localMembers" ? local : all), read);
    }
    assert.equal(groups.count(group), all.length);
    assert.equal(groups.count(group, { node: node.id }), local.length);
    const pids = all.length === 0 ? [undefined] : all.map(({ process }) => process.pid);
    assertSameItems(
      pids.map(() => groups.pick(group, "roundRobin")?.pid),
      pids,
      "one round of picks",
    );
  }

  #seenBy(node: ClusterNode, scope: string, selector?: string | Selector): Membership[] {
    return [...this.#memberships.values()]
      .filter((each) => each.joins > 0 && each.scope === scope && isSelected(each.group, selector))
      .filter(({ process }) => this.#cluster.seesAlive(node, process));
  }

  /** Chooses a group, and one or two processes of one node. It may choose the same process twice. */
  #choose() {
    const { sim } = this.#cluster;
    const [node, scope, group] = [this.#cluster.pickNode(), this.#scopes.pick(), sim.pick(KEYS)];
    const members = Array.from({ length: sim.pick([1, 1, 2]) }, () => {
      const process = this.#cluster.pickProcess(node);
      const key = `${scope} ${group} ${process.pid}`;
      const membership: Membership = this.#memberships.get(key) ?? { scope, group, process, joins: 0 };
      this.#memberships.set(key, membership);
      return membership;
    });
    const pids = members.map(({ process }) => process.pid);
    return { node, scope, group, members, pids, groups: this.#scopes.on(node, scope).groups };
  }

  #joinAndLeave(): void {
    const chosen = this.#choose();
    this.#join(chosen);
    this.#leave(chosen);
  }

  #join({ scope, group, groups, members, pids } = this.#choose()): void {
    const meta = this.#cluster.chance(0.6) ? this.#cluster.nextId() : undefined;
    this.#cluster.log("join", scope, group, pids, { meta });
    groups.join(group, pids, meta === undefined ? {} : { meta: metaOf(meta) });
    for (const member of members) {
      member.meta = meta ?? (member.joins > 0 ? member.meta : undefined);
      member.joins += 1;
    }
  }

  #leave({ scope, group, groups, members, pids } = this.#choose()): void {
    this.#cluster.log("leave", scope, group, pids);
    const wasMember = members.some(({ joins }) => joins > 0);
    assert.equal(groups.leave(group, pids), wasMember);
    for (const member of members) member.joins = Math.max(0, member.joins - 1);
  }

  #update(): void {
    const cluster = this.#cluster;
    const [node, scope] = [cluster.pickNode(), this.#scopes.pick()];
    const member = cluster.pickRecent(
      this.#seenBy(node, scope).filter(({ process }) => process.node === node),
    );
    if (member === undefined) return;
    do {
      const meta = cluster.sim.pick([member.meta, undefined, undefined]) ?? cluster.nextId();
      cluster.log("update member", scope, member.group, member.process.pid, { meta });
      this.#scopes.on(node, scope).groups.update(member.group, member.process.pid, (before) => {
        assert.equal(Number(before), Number(member.meta));
        return metaOf(meta);
      });
      member.meta = meta;
    } while (cluster.chance(0.6));
  }

  async #publish(): Promise<void> {
    const cluster = this.#cluster;
    if (cluster.isLossy) return;
    await cluster.delivered();
    const { node, scope, group, groups } = this.#choose();
    const except = cluster.chance(0.5) ? cluster.pickProcess().pid : undefined;
    const members = this.#seenBy(node, scope, group).map(({ process }) => process.pid);
    const expected = members.filter((pid) => pid !== except);
    cluster.log(node.name, "publishes to", scope, group, { except });
    assert.equal(groups.publish(group, "hello", { except }), expected.length);
    await cluster.delivered();
    const receivers = cluster.processes.flatMap(({ pid, received }) => received.splice(0).map(() => pid));
    assertSameItems(receivers, expected, "receivers");
  }

  #watch(): void {
    const { node, scope, groups } = this.#choose();
    const selector = this.#cluster.sim.pick(SELECTORS);
    this.#watches.open(node, `groups ${JSON.stringify({ scope, selector })}`, {
      open: (options) => groups.watch(selector, options),
      apply,
      expected: () => rowsOf(this.#seenBy(node, scope, selector)),
    });
  }
}
