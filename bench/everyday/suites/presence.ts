import { createPresence, createPubSub } from "../../../src/index.ts";
import { afterChange, firstOf, type Row, type Suite, times, toggle } from "../suite.ts";
import { cycleOf } from "../users.ts";

const TOPIC = "room";
const ONLINE = { status: "online" };

export const presence: Suite = {
  name: "presence",
  unit: "entries",
  sizes: [100, 10_000],
  async open({ east, west, plain }, size) {
    const [inEast, inWest] = [createPresence(createPubSub(east)), createPresence(createPubSub(west))];
    const keys = times(size, (number) => `user:${number}`);
    for (const key of keys) inWest.track(west.spawn(), TOPIC, key, ONLINE);
    const keyOf = cycleOf(keys);
    const table = new Map(keys.map((key) => [key, [{ ...ONLINE, ref: key }]]));
    const write = plain.replicate("presence", table);
    const guest = east.spawn();
    const change = toggle(
      () => inEast.track(guest, TOPIC, "guest", ONLINE),
      () => inEast.untrack(guest, TOPIC),
    );
    const plainChange = toggle(
      () => write("guest", [{ ...ONLINE, ref: "guest" }]),
      () => write("guest"),
    );
    const list: Row = {
      name: "list",
      ours: (item) => keyOf(item) in inEast.list(TOPIC),
      beside: "an object from a Map",
      baseline(item) {
        const presences = Object.create(null);
        for (const [key, metas] of table) presences[key] = { metas: [...metas] };
        return keyOf(item) in presences;
      },
    };
    const getByKey: Row = {
      name: "getByKey",
      ours: (item) => inEast.getByKey(TOPIC, keyOf(item)).length === 1,
      beside: "Map.get and a copy",
      baseline: (item) => [...(table.get(keyOf(item)) ?? [])].length === 1,
    };
    return [
      list,
      getByKey,
      {
        ...list,
        name: "open a watch",
        ours: async () => (await firstOf(inEast.watch(TOPIC))).kind === "state",
      },
      ...[list, getByKey].map((row) => afterChange(row, change, plainChange)),
    ];
  },
};
