import { expect, test } from "vitest";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../../../../src/features/objects/store.ts";
import { memoryObjects } from "../../../../../../src/features/objects/stores/memory.ts";
import { deferred } from "../../../../../../src/runtime/waiting/waits.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";

const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => (self.state += 1) } });

test("a newly added node forwards its calls to the shard's current owner instead of waiting", async () => {
  const shells = new Shells("rolling");
  const [staying, added] = await shells.startAll("staying", "added");
  const store = memoryObjects();
  staying.host(Counter, { store });
  await shells.run(100);
  const connected = deferred<void>();
  const slow: ObjectStore = {
    claim: (...given) => store.claim(...given),
    save: (...given) => store.save(...given),
    due: (...given) => connected.promise.then(() => store.due(...given)),
  };
  added.host(Counter, { store: slow, deployment: 1 });
  await shells.run(100);
  const first = staying.object(Counter, "x").add();
  await shells.eventually(() => staying.stats().objects.shards === 1);
  shells.network.clog("staying", "added", 300);
  connected.resolve();
  await shells.run(50);
  // The shard is assigned to the new host, which does not know yet that another host owns it.
  const second = added.object(Counter, "x").add();
  expect(await shells.until(Promise.all([first, second]))).toEqual([1, 2]);
});
