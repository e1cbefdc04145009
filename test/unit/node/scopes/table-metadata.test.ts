import { expect, test } from "vitest";
import { onThreeNodes } from "../three-nodes.ts";

const bytesOf = (length: number): Buffer =>
  Buffer.from(Array.from({ length }, (_, index) => 255 - (index % 256)));

// Tables keep metadata in different forms, depending on its size.
test.each([1, 40, 64, 256, 490, 512, 2_000])("metadata with %i bytes of any value arrives whole", (length) =>
  onThreeNodes(async (nodes) => {
    const [owner] = nodes;
    const meta = { key: bytesOf(length), é: "😀" };
    const device = owner.spawn();
    expect((await owner.names.register("device", device, { meta })).meta).toStrictEqual(meta);
    owner.groups.join("site", device, { meta });
    await owner.settled();
    for (const node of nodes) {
      expect(node.names.whereis("device")?.meta).toStrictEqual(meta);
      expect(node.groups.members("site")[0]?.meta).toStrictEqual(meta);
    }
  }),
);

test("a purge that overflows one watch still reaches the watches of single keys", () =>
  onThreeNodes(
    async ([dying, watcher], sim) => {
      for (let id = 0; id < 30; id += 1) {
        const device = dying.spawn();
        await dying.names.register(`device:${id}`, device, { meta: { id } });
        dying.groups.join(`site:${id}`, device);
      }
      await dying.settled();
      const watches = [
        watcher.names.watch(),
        watcher.names.watch("device:29"),
        watcher.groups.watch(),
        watcher.groups.watch("site:29"),
      ];
      const nextEvents = () => Promise.all(watches.map(async (watch) => (await watch.next()).value));
      await nextEvents();
      await sim.kill(dying);
      await sim.sleep(15_000);
      expect(await nextEvents()).toMatchObject([
        { kind: "resync" },
        { kind: "unregistered", registration: { meta: { id: 29 } }, reason: { kind: "nodeDown" } },
        { kind: "resync" },
        { kind: "left", group: "site:29", reason: { kind: "nodeDown" } },
      ]);
    },
    { limits: { watchQueue: 5 } },
  ));

test("register and whereis return the same frozen metadata object", () =>
  onThreeNodes(async ([node]) => {
    const { meta } = await node.names.register("device", node.spawn(), { meta: { site: 1 } });
    expect(node.names.whereis("device")?.meta).toBe(meta);
  }));
