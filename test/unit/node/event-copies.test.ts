import { expect, test } from "vitest";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  defineGroups,
  defineNames,
} from "../../../src/index.ts";
import { simulate } from "../../../src/testing.ts";

function mutableParts(value: unknown): object[] {
  if (typeof value !== "object" || value === null) return [];
  const parts = (value instanceof Map ? [...value.values()] : Object.values(value)).flatMap(mutableParts);
  return Object.isFrozen(value) ? parts : [value, ...parts];
}

function sharedParts(results: unknown): object[] {
  return mutableParts(results).filter((part, index, all) => all.indexOf(part) !== index);
}

async function read(watch: AsyncIterable<unknown>): Promise<unknown[]> {
  const events = [];
  for await (const event of watch) events.push(event);
  return events;
}

test.each([{ seen: [1] }, { seen: [new Date(1), Buffer.from("a")] }])(
  "readers share nothing mutable: %j",
  async (meta) => {
    await simulate({
      seeds: 1,
      nodes: 2,
      async workload(sim) {
        const [here, there] = sim.nodes as readonly [ClusterNode, ClusterNode];
        const presence = createPresence(createPubSub(here));
        const open = () => [
          here.names.watch(),
          here.groups.watch(),
          here.names.of(defineNames("user")).watch(),
          here.groups.of(defineGroups("room")).watch(),
          here.watchNodes(),
          here.strictNames.watch(),
          presence.watch("lobby"),
        ];
        const waiting = Promise.all([...open(), ...open()].map(read));
        const queued = [...open(), ...open()];
        const found: unknown[] = [here.names.waitFor("user:ann"), here.names.waitFor("user:ann")];

        await here.strictNames.register("lock", here.spawn(), { meta });
        await there.strictNames.register("remote", there.spawn(), { meta });
        found.push(
          await here.strictNames.lookup("remote"),
          await here.strictNames.watch().next(),
          await here.strictNames.watch().next(),
        );
        const ann = there.spawn();
        await there.names.register("user:ann", ann, { meta });
        there.groups.join("room:1", ann, { meta });
        createPresence(createPubSub(there)).track(ann, "lobby", "ann", meta);
        await sim.sleep(1_000);
        await there.stop();
        await sim.sleep(1_000);
        await here.stop();

        const [early, late] = [await waiting, await Promise.all(queued.map(read))];
        expect(late).toEqual(early);
        for (const events of late) expect(events.length).toBeGreaterThan(1);
        expect(late.at(-1)?.[1]).toMatchObject({ joins: { ann: { metas: [meta] } } });
        expect(sharedParts([early, late, await Promise.all(found)])).toEqual([]);
      },
    });
  },
);
