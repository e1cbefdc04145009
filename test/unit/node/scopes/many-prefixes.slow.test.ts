import { expect, test, vi } from "vitest";
import { onThreeNodes } from "../three-nodes.ts";

test("prefix watches compare only the keys that may match", () =>
  onThreeNodes(async ([a]) => {
    const prefixes = Array.from({ length: 300 }, (_, tenant) => `tenant:${tenant}:`);
    const device = a.spawn();
    for (const prefix of prefixes) a.groups.join(`${prefix}x`, device);
    await Promise.all(prefixes.map((prefix) => a.names.register(`${prefix}x`, device)));
    const startsWith = vi.spyOn(String.prototype, "startsWith");
    const watches = prefixes.map((prefix) => ({
      key: `${prefix}x`,
      names: a.names.watch({ prefix }),
      groups: a.groups.watch({ prefix }),
    }));
    device.exit();
    const comparisons = startsWith.mock.calls.length;
    startsWith.mockRestore();
    expect(comparisons).toBeLessThan(50 * prefixes.length);
    for (const { key, names, groups } of watches) {
      expect((await names.next()).value).toMatchObject({ registrations: [{ name: key }] });
      expect((await names.next()).value).toMatchObject({ kind: "unregistered", registration: { name: key } });
      await groups.next();
      expect((await groups.next()).value).toMatchObject({ kind: "left", group: key });
    }
  }));

test("a list by prefix equals the filtered list while keys come and go", () =>
  onThreeNodes(async ([a]) => {
    const device = a.spawn();
    const names = (prefix: string) => [...a.names.list({ prefix })].map(({ name }) => name);
    const groups = (prefix: string) => a.groups.list({ prefix });
    for (let step = 0; step < 500; step += 1) {
      const key = String(((step % 5 === 0 ? step - 2 : step) * 37 + 74) % 701);
      if (a.names.whereis(key) !== undefined) {
        await a.names.unregister(key);
        a.groups.leave(key, device);
      }
      if (step % 10 !== 0) {
        await a.names.register(key, device);
        a.groups.join(key, device);
      }
      const prefix = key.slice(0, 1 + (step % 3));
      for (const list of [names, groups])
        expect(list(prefix)).toEqual(list("").filter((each) => each.startsWith(prefix)));
    }
  }));
