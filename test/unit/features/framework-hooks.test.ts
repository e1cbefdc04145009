import { expect, test } from "vitest";
import {
  type ClusterNode,
  defineObject,
  defineService,
  objectNamed,
  serviceNamed,
} from "../../../src/index.ts";
import { simulate } from "../../../src/testing.ts";

const HOOKS = [
  "getter",
  "setter",
  "onModuleInit",
  "onApplicationBootstrap",
  "onModuleDestroy",
  "beforeApplicationShutdown",
  "onApplicationShutdown",
];

test("handles hide the framework hooks that their definition lacks", async () => {
  await simulate({
    seeds: 1,
    async workload({ nodes }) {
      const node = nodes[0] as ClusterNode;
      const calls = { quote: () => 7 };
      const service = node.service(defineService("prices", { calls }));
      const object = node.object(defineObject("cart", { state: () => 0, calls }), "ann");
      for (const handle of [service, object])
        expect([...HOOKS, "other"].filter((name) => Reflect.get(handle, name))).toEqual(["other"]);
    },
  });
});

test("methods named like framework hooks work, with or without a definition", async () => {
  const calls = Object.fromEntries(HOOKS.map((hook) => [hook, () => hook]));
  const Prices = defineService("prices", { calls });
  const Cart = defineObject("cart", { state: () => 0, calls });
  await simulate({
    seeds: 1,
    async workload({ nodes }) {
      const node = nodes[0] as ClusterNode;
      node.serve(Prices);
      node.host(Cart);
      const handles: object[] = [
        node.service(Prices),
        node.service(serviceNamed("prices")),
        node.object(Cart, "ann"),
        node.object(objectNamed<typeof Cart>("cart"), "ann"),
      ];
      for (const handle of handles)
        expect(await Promise.all(HOOKS.map((hook) => Reflect.get(handle, hook)()))).toEqual(HOOKS);
    },
  });
});
