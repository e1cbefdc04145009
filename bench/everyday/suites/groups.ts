import { Arrivals } from "../../measuring/arrivals.ts";
import { afterChange, firstOf, type Row, type Suite, times, toggle } from "../suite.ts";

const GROUP = "room";

interface PlainMember {
  readonly pid: string;
  readonly meta: unknown;
  readonly hash: number;
}

export const groups: Suite = {
  name: "groups",
  unit: "members",
  sizes: [100, 10_000],
  async open({ east, west, plain }, size) {
    const arrivals = new Arrivals();
    const handle = (message: unknown): unknown => {
      arrivals.add();
      return message;
    };
    const table = new Map<string, PlainMember>();
    for (const [number, member] of times(size, () => west.spawn(handle)).entries()) {
      west.groups.join(GROUP, member, { meta: { number } });
      table.set(member.pid, { pid: member.pid, meta: { number }, hash: hashOf(member.pid) });
    }
    const write = plain.replicate("members", table);
    const guest = east.spawn();
    const changeIn = (group: string) =>
      toggle(
        () => east.groups.join(group, guest),
        () => east.groups.leave(group, guest),
      );
    const [change, changeElsewhere] = [changeIn(GROUP), changeIn("other")];
    const plainChange = toggle(
      () => write(guest.pid, { pid: guest.pid, meta: null, hash: hashOf(guest.pid) }),
      () => write(guest.pid),
    );
    const copyAll = () => Array.from(table.values(), ({ pid, meta }) => ({ pid, meta }));
    const deliver = async (send: () => unknown): Promise<boolean> => {
      arrivals.expect(size);
      send();
      await arrivals.completion;
      return true;
    };
    const publish = (item: number) => deliver(() => east.groups.publish(GROUP, { item }));
    const plainPublish = plain.listen("publish", (message: object) => {
      for (let count = 0; count < size; count += 1) void Promise.resolve({ ...message }).then(handle);
    });
    const ask = plain.serve("ask", ({ item }: { pid: string; item: number }) => handle(item));
    const members: Row = {
      name: "members",
      ours: () => east.groups.members(GROUP).length >= size,
      beside: "copy of a Map's entries",
      baseline: () => copyAll().length >= size,
    };
    const pick: Row = {
      name: "pick by hash",
      ours: (item) => east.groups.pick(GROUP, { hash: `key:${item}` }) !== undefined,
      beside: "rendezvous with kept hashes",
      baseline: (item) => rendezvous(table, `key:${item}`) !== undefined,
    };
    const shared: Row = {
      name: "sharedMembers",
      ours: () => east.groups.sharedMembers(GROUP).length >= size,
      beside: "a Map's values",
      baseline: () => [...table.values()].length >= size,
    };
    // The rows that change the group are last, because they may leave the guest in it, and the guest answers nothing.
    return [
      {
        name: "publish",
        ours: publish,
        beside: "a publish, and a promise for each",
        baseline: (item) => deliver(() => plainPublish({ item })),
      },
      {
        name: "a change elsewhere, then publish",
        ours(item) {
          changeElsewhere();
          return publish(item);
        },
        beside: "Rollcall's publish while nothing changes",
        baseline: publish,
        isBaselineQuiet: true,
      },
      {
        name: "multicall",
        async ours(item) {
          const { replies, isPartial } = await east.multicall({ group: GROUP }, item);
          return replies.length === size && !isPartial;
        },
        beside: "a request to each",
        baseline: async (item) =>
          (await Promise.all(Array.from(table.keys(), (pid) => ask({ pid, item })))).length === size,
      },
      {
        name: "open a watch",
        ours: async () => (await firstOf(east.groups.watch(GROUP))).kind === "state",
        beside: members.beside,
        baseline: members.baseline,
      },
      members,
      pick,
      ...[members, pick, shared].map((row) => afterChange(row, change, plainChange)),
    ];
  },
};

/** FNV-1a. */
function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index += 1)
    hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  return hash;
}

function rendezvous(table: ReadonlyMap<string, PlainMember>, key: string): PlainMember | undefined {
  const keyHash = hashOf(key);
  let best: PlainMember | undefined;
  let highest = Number.NEGATIVE_INFINITY;
  for (const member of table.values()) {
    const mixed = Math.imul(member.hash ^ keyHash, 0x85ebca6b);
    const score = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
    if (score <= highest) continue;
    best = member;
    highest = score;
  }
  return best;
}
