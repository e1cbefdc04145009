import { describe, expect, test } from "vitest";
import {
  type ClusterNode,
  defineGroup,
  defineGroups,
  defineName,
  defineNames,
  InvalidArgumentError,
  keepNewest,
  keepOldest,
  NotLocalError,
} from "../../../../src/index.ts";
import { onThreeNodes } from "../three-nodes.ts";

type Echo = { message: string; answer: string; meta: number | undefined };
const Devices = defineNames<Echo>("device", { resolve: keepNewest });
const Sites = defineGroups<Echo>("site");
const echo = (node: ClusterNode) => node.spawn((text: string) => `${node.name} ${text}`);

describe("typed handles", () => {
  test("a key is the plain name with the family's prefix, in the handle's scope", () =>
    onThreeNodes(async ([a, b]) => {
      const [here, there] = await Promise.all([a.scope("iot"), b.scope("iot")]);
      const registered = await here.names.of(Devices).register("7", echo(a), { meta: 1 });
      expect(registered).toMatchObject({ key: "7", name: "device:7" });
      await here.names.register("devices", echo(a));
      await a.settled();
      const devices = there.names.of(Devices);
      expect(await devices.waitFor("7")).toEqual(registered);
      expect(await devices.call("7", "hi")).toBe("n1 hi");
      await devices.update("7", (meta = 0) => meta + 1);
      expect(devices.list()).toMatchObject([{ key: "7", meta: 2 }]);
      expect(there.names.whereis("device:7")).not.toHaveProperty("key");
      expect(b.names.of(Devices).whereis("7")).toBeUndefined();
      expect(await devices.unregister("7")).toBe(true);
    }));

  test("the same definition gives separate strict names", () =>
    onThreeNodes(async ([a, b]) => {
      const { token } = await a.strictNames.of(Devices).register("7", echo(a), { meta: 1 });
      await a.strictNames.register("other", echo(a));
      const devices = b.strictNames.of(Devices);
      expect(await devices.lookup("7")).toMatchObject({ token, meta: 1 });
      expect(await devices.call("7", "hi")).toBe("n1 hi");
      expect([...(await devices.list()).holders.keys()]).toEqual(["7"]);
      await expect(b.names.of(Devices).call("7", "hi")).rejects.toThrow('There is a strict name "device:7"');
      await expect(b.names.waitFor("device:7")).rejects.toThrow("There is a strict name");
      await expect(b.call({ name: "device:8" }, "hi")).rejects.toThrow(/"device:8"\.$/);
    }));

  test("a handle of groups shows only its family, by key", () =>
    onThreeNodes(async ([a, b]) => {
      const member = echo(a);
      a.groups.of(Sites).join("oslo", member);
      a.groups.join("sites", member);
      await a.settled();
      const sites = b.groups.of(Sites);
      await using watch = sites.watch();
      expect(sites.list()).toEqual(["oslo"]);
      expect(sites.publish("oslo", "hi")).toBe(1);
      expect((await sites.multicall("oslo", "hi")).replies).toEqual([{ pid: member.pid, value: "n1 hi" }]);
      expect((await watch.next()).value).toEqual({
        kind: "state",
        groups: new Map([["oslo", sites.members("oslo")]]),
      });
      a.groups.leave("sites", member);
      a.groups.of(Sites).leave("oslo", member);
      expect((await watch.next()).value).toMatchObject({ kind: "left", key: "oslo", group: "site:oslo" });
    }));

  test("the handle of one name or group takes no key", () =>
    onThreeNodes(async ([a]) => {
      const Leader = defineName<Echo>("leader");
      await a.singleton(Leader.name, () => ({ handle: () => "me" })).ready();
      expect(await a.names.of(Leader).call("who?")).toBe("me");
      expect(a.names.of(Leader).whereis()?.key).toBe("leader");
      expect(a.names.of(Leader)).not.toHaveProperty("list");
      a.groups.of(defineGroup("workers")).join(echo(a));
      expect(a.groups.count("workers")).toBe(1);
    }));

  test("a clash uses the call's resolver, or else the definition's", () =>
    onThreeNodes(async ([a, b, c], sim) => {
      await expect(a.names.of(Devices).register("remote", echo(b))).rejects.toThrow(NotLocalError);
      sim.partition([a], [b, c]);
      for (const node of [a, b]) {
        await sim.sleep(15_000);
        await node.names.of(Devices).reregister("newest", echo(node));
        await node.names.of(Devices).register("oldest", echo(node), { resolve: keepOldest });
      }
      const devices = a.names.of(Devices);
      const watch = devices.watch("newest");
      sim.heal();
      await sim.settle();
      expect([devices.whereis("newest")?.node, devices.whereis("oldest")?.node]).toEqual([b.id, a.id]);
      let event = (await watch.next()).value;
      while (event?.kind !== "clash") event = (await watch.next()).value;
      expect(event.key).toBe("newest");
    }));

  test("a transfer keeps the definition's resolver, or is refused", () =>
    onThreeNodes(async ([a, b, c], sim) => {
      const [devices, far] = [a.names.of(Devices), c.names.of(Devices)];
      const keys = ["local", "remote", "plain", "unused"];
      for (const key of keys) await far.register(key, echo(c), { meta: 1 });
      await c.settled();
      expect(await devices.transfer("remote", echo(a))).toMatchObject({ key: "remote", meta: 1 });
      await a.names.transfer("device:local", echo(a));
      await devices.transfer("local", echo(a));
      await devices.transfer("plain", echo(a));
      await a.names.transfer("device:plain", echo(a));
      await expect(devices.transfer("unused", echo(b))).rejects.toThrow(NotLocalError);
      await devices.transfer("unused", echo(a));
      sim.partition([a, b], [c]);
      await sim.sleep(15_000);
      for (const key of keys) await far.register(key, echo(c));
      sim.heal();
      await sim.settle();
      expect(keys.map((key) => devices.whereis(key)?.node)).toEqual([c.id, c.id, c.id, c.id]);
    }));

  test("handles count names and members, and pick a member", () =>
    onThreeNodes(async ([a, b]) => {
      const [devices, sites, member] = [a.names.of(Devices), a.groups.of(Sites), echo(a)];
      for (const name of ["device:1", "device:2", "devices"]) await a.names.register(name, member);
      expect([devices.count(), devices.count({ node: b.id })]).toEqual([2, 0]);
      expect(() => devices.count("1" as never)).toThrow(InvalidArgumentError);
      expect(a.names.of(defineName("devices"))).not.toHaveProperty("count");
      sites.join("oslo", member, { meta: 3 });
      expect([sites.count("oslo"), sites.count("oslo", { node: b.id })]).toEqual([1, 0]);
      expect([sites.pick("oslo")?.meta, sites.pick("rome")]).toEqual([3, undefined]);
      const oslo = a.groups.of(defineGroup("site:oslo"));
      expect([oslo.count(), oslo.pick({ hash: "x" })?.pid]).toEqual([1, member.pid]);
    }));

  test("closing a handle's watch ends a pending read", () =>
    onThreeNodes(async ([a]) => {
      const watch = a.names.of(Devices).watch();
      await watch.next();
      const pending = watch.next();
      await watch.return();
      expect((await pending).done).toBe(true);
    }));

  test("bad keys, definitions, selectors and options are refused", () =>
    onThreeNodes(async ([a]) => {
      const devices = a.names.of(Devices);
      for (const bad of ["", 7, null] as never[]) {
        for (const refused of [
          () => defineNames(bad),
          () => defineName("x", { resolve: bad }),
          () => a.names.of(bad),
          () => a.groups.list(bad),
          () => devices.whereis(bad),
          () => devices.watch(bad),
        ])
          expect(refused).toThrow(InvalidArgumentError);
        await expect(devices.call(bad, "hi")).rejects.toThrow(InvalidArgumentError);
        await expect(devices.register("7", echo(a), bad)).rejects.toThrow(InvalidArgumentError);
        await expect(a.strictNames.list(bad)).rejects.toThrow(InvalidArgumentError);
      }
      expect(() => a.groups.of(Devices as never)).toThrow("defineGroups()");
    }));
});

describe("prefixes", () => {
  test("list and count select names by prefix", () =>
    onThreeNodes(async ([a, b]) => {
      for (const [name, node] of [
        ["ab", a],
        ["ac", b],
        ["ba", a],
      ] as const)
        await a.names.register(name, echo(node));
      expect(Array.from(a.names.list({ prefix: "a" }), ({ name }) => name).sort()).toEqual(["ab", "ac"]);
      expect([a.names.count({ prefix: "" }), a.names.count({ prefix: "a", node: a.id })]).toEqual([3, 1]);
    }));

  test("other names neither fill the queue of a prefix watch nor appear in its resync", () =>
    onThreeNodes(
      async ([a]) => {
        const register = async (prefix: string, count: number) => {
          for (let index = 0; index < count; index += 1) await a.names.register(prefix + index, echo(a));
        };
        await register("x", 1);
        await using watch = a.names.watch({ prefix: "a" });
        expect((await watch.next()).value).toEqual({ kind: "state", registrations: [] });
        await register("b", 10);
        await register("a", 1);
        expect((await watch.next()).value).toMatchObject({
          kind: "registered",
          registration: { name: "a0" },
        });
        await register("aa", 10);
        expect((await watch.next()).value).toMatchObject({ kind: "resync", registrations: { length: 11 } });
      },
      { limits: { watchQueue: 4 } },
    ));
});
