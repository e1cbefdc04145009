import { afterEach, describe, expect, test } from "vitest";
import { parseServiceOptions } from "../../../../src/addons/http/options.ts";
import { embeddedBus } from "../../../../src/bus/embedded/bus.ts";
import { natsBus } from "../../../../src/bus/nats.ts";
import { byName } from "../../../../src/features/pubsub/by-name.ts";
import { PresenceTable, ProcessPresences } from "../../../../src/features/pubsub/presence.ts";
import { parseOptions } from "../../../../src/node/options.ts";

const ADDED = ["extend", "secret", "servers"];

/** Adds enumerable properties to Object.prototype while `run` runs, as some old libraries do. `for...in` sees them. */
function withAdded<T>(run: () => T): T {
  for (const key of ADDED) Reflect.set(Object.prototype, key, () => "added");
  try {
    return run();
  } finally {
    for (const key of ADDED) Reflect.deleteProperty(Object.prototype, key);
  }
}

describe("properties added to Object.prototype", () => {
  test("properties added to Object.prototype are not read as options", () => {
    class Options {
      readonly cluster = "c";
      get limits() {
        return { callMs: 7 };
      }
    }
    const read = () => ({
      node: parseOptions({ cluster: "c", failureDetection: { heartbeatMs: 500 }, limits: { callMs: 7 } }),
      ofClass: parseOptions(new Options()).limits.callMs,
      service: parseServiceOptions({
        tokens: [{ scope: "read", token: "0123456789abcdef" }],
        limits: { connections: 5 },
      }),
      buses: [embeddedBus({ port: 5_000 }).kind, natsBus({ user: "u", pass: "p" }).kind],
    });
    expect(withAdded(read)).toEqual(read());
  });

  test("properties added to Object.prototype do not hide an unknown or invalid option", () => {
    expect(() => withAdded(() => parseOptions({ cluster: "c", extend: 1 }))).toThrow(
      /^Unknown option "extend" for startNode/,
    );
    expect(() => withAdded(() => parseOptions({ cluster: "c", limits: { callMs: "7" } }))).toThrow(
      /^limits\.callMs is "7"\. It must be a whole number/,
    );
  });
});

describe("objects with user-chosen keys", () => {
  test("an object built from user-chosen keys has no inherited properties", () => {
    const named = byName([
      ["__proto__", 1],
      ["ann", 2],
    ]);
    expect(Object.entries(named)).toEqual([
      ["__proto__", 1],
      ["ann", 2],
    ]);
    expect(named["constructor"]).toBeUndefined();
  });

  test("the map of user presences has no inherited properties", () => {
    const table = new PresenceTable();
    table.set("a@0mwqi6o6xhqrpxhn5/1" as never, new ProcessPresences({ meta: [["toString", {}, "ref"]] }));
    const { presences } = table;
    expect(Object.keys(presences)).toEqual(["toString"]);
    expect(presences["constructor"]).toBeUndefined();
    expect("valueOf" in presences).toBe(false);
  });

  test("an option named constructor is refused like any other unknown option", () => {
    expect(() => parseServiceOptions({ constructor: 1 } as never)).toThrow(/^Unknown option "constructor"/);
  });
});

afterEach(() => {
  expect(Object.keys(Object.prototype)).toEqual([]);
});
