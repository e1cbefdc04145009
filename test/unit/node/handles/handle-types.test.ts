import { expectTypeOf, test } from "vitest";
import {
  type ClusterNode,
  defineGroup,
  defineGroups,
  defineName,
  defineNames,
  keepBy,
  keepNewest,
  type Monitor,
  type Pid,
  type Resolver,
} from "../../../../src/index.ts";

/* The compiler checks this file when the project is type-checked. The functions below never run. */

type Command = { kind: "ping" } | { kind: "reboot" };
type Device = { message: Command; answer: number; meta: { site: string } };

const Devices = defineNames<Device>("device", { resolve: keepBy(({ meta }) => meta.site.length) });
const Sites = defineGroups<Device>("site");
const meta = { site: "oslo" };

test("handles give the types of their definition", () => {
  void (async (node: ClusterNode, pid: Pid) => {
    const devices = node.names.of(Devices);
    expectTypeOf(await devices.call("7", { kind: "ping" })).toEqualTypeOf<number>();
    expectTypeOf(devices.list().map((each) => each.meta)).toEqualTypeOf<{ site: string }[]>();
    expectTypeOf((await node.strictNames.of(Devices).lookup("7"))?.meta.site).toEqualTypeOf<
      string | undefined
    >();
    expectTypeOf(
      node.groups
        .of(Sites)
        .members("oslo")
        .map((each) => each.meta.site),
    ).toEqualTypeOf<string[]>();
    expectTypeOf(
      await node.names.of(defineName<Device>("one")).call({ kind: "ping" }),
    ).toEqualTypeOf<number>();
    expectTypeOf([pid].map(node.monitor, node)).toEqualTypeOf<Monitor[]>();
    await devices.register(
      "7",
      node.spawn(async (_: Command) => 1),
      { meta, resolve: keepNewest },
    );
    await devices.register("7", node.spawn(), { meta });
    await devices.register("7", pid, { meta });
    node.groups.of(defineGroup("untyped")).join(node.spawn((_: string) => 1));
  });
});

test("mistakes with handles do not compile", () => {
  void (async (node: ClusterNode, pid: Pid, byAge: Resolver<{ age: number }>) => {
    const devices = node.names.of(Devices);
    const onlyPings = node.spawn((_: { kind: "ping" }) => 1);
    const answersText = node.spawn((_: Command) => "text");
    // @ts-expect-error unknown message
    devices.send("7", { kind: "pong" });
    // @ts-expect-error meta is required
    await devices.register("7", pid);
    // @ts-expect-error the process does not handle every message
    await devices.register("7", onlyPings, { meta });
    // @ts-expect-error the process gives another answer
    node.groups.of(Sites).join("oslo", answersText, { meta });
    // @ts-expect-error the resolver needs other metadata
    await devices.register("7", pid, { meta, resolve: byAge });
    // @ts-expect-error misspelt member
    defineNames<{ message: string; anwser: number }>("typo");
    // @ts-expect-error groups are not names
    node.names.of(Sites);
    // @ts-expect-error a single name has no list
    node.names.of(defineName("one")).list();
  });
});
