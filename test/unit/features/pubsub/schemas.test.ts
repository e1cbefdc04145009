import { describe, expect, test } from "vitest";
import { z } from "zod";
import type { StandardSchema } from "../../../../src/index.ts";
import { InvalidArgumentError, LimitExceededError } from "../../../../src/kernel/errors/errors.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { createPubSubWith, ROUTINGS } from "../../../support/routings.ts";

describe.each(ROUTINGS)("with routing %s", (routing) => {
  const createPubSub = createPubSubWith(routing);

  /** Builds a Standard Schema from an arbitrary `validate` function. */
  function schemaBy(validate: (value: never) => unknown): StandardSchema {
    const given = validate as StandardSchema["~standard"]["validate"];
    return { "~standard": { version: 1, vendor: "test", validate: given } };
  }

  /** Returns the error that `broadcast` throws, if any. */
  function thrownBy(broadcast: () => void): unknown {
    try {
      broadcast();
      return undefined;
    } catch (error) {
      return error;
    }
  }

  describe("a schema that changes the message in place", () => {
    interface Counted {
      n: unknown;
      deep: { list: unknown[]; map: Map<string, { n: number }> };
    }
    const Counting = schemaBy((value: Counted) => {
      value.n = Number(value.n);
      value.deep.list.push("more");
      const inMap = value.deep.map.get("key");
      if (inMap !== undefined) inMap.n += 1;
      return { value };
    });

    test("a validation schema that mutates a message affects only the subscribers that use that schema", async () => {
      const shells = new Shells("in place");
      const [a, b] = await shells.startAll("a", "b");
      const got: [string, unknown][] = [];
      for (const node of [a, b]) {
        createPubSub(node, { messages: Counting }).subscribe("x", (message) => got.push(["made", message]));
        createPubSub(node).subscribe("x", (message) => got.push(["sent", message]));
      }
      await shells.run(20);
      const message = { n: "5", deep: { list: [1], map: new Map([["key", { n: 1 }]]) } };
      const sent = structuredClone(message);
      createPubSub(a, { messages: Counting }).broadcast("x", message);
      await shells.run(20);
      expect(message).toEqual(sent);
      const made = { n: 5, deep: { list: [1, "more"], map: new Map([["key", { n: 2 }]]) } };
      expect(got.sort(([left], [right]) => (left < right ? -1 : 1))).toEqual([
        ...[made, made].map((each) => ["made", each]),
        ...[sent, sent].map((each) => ["sent", each]),
      ]);
      expect([a, b].map((node) => node.stats().messages.misfits)).toEqual([0, 0]);
    });

    test("a validation error reports the original value even if the schema mutated it", async () => {
      const a = await new Shells("changed and refused").start("a");
      const messages = schemaBy((value: { n: unknown }) => {
        value.n = "changed";
        return { issues: [{ message: "a number", path: ["n"] }] };
      });
      expect(thrownBy(() => createPubSub(a, { messages }).broadcast("x", { n: "5" }))).toMatchObject({
        ...{ path: "message.n", value: "5", expected: "a number" },
      });
    });
  });

  describe("a faulty schema", () => {
    class Point {
      readonly x = 1;
    }
    const failure = new Error("looked up in vain");

    test.each<[string, (value: never) => unknown, string]>([
      ["returns nothing", () => undefined, "validate(message)"],
      ["returns a string", () => "fine", "validate(message)"],
      ["returns malformed issues", () => ({ issues: 7 }), "validate(message)"],
      ["outputs a class instance", () => ({ value: new Point() }), "validate(message).value"],
      ["outputs a function", () => ({ value: { deep: [() => 1] } }), "validate(message).value.deep[0]"],
      [
        "throws",
        () => {
          throw failure;
        },
        "validate(message)",
      ],
    ])(
      "broadcast()'s error points to the faulty validation schema if that schema %s",
      async (_what, validate, path) => {
        const a = await new Shells("misbehaving").start("a");
        const schema = schemaBy(validate);
        const forms = [
          ["messages", createPubSub(a, { name: "one", messages: schema })],
          ['messages["x"]', createPubSub(a, { name: "by-topic", messages: { x: schema } as never })],
          ['messages("x")', createPubSub(a, { name: "by-function", messages: () => schema })],
        ] as const;
        for (const [start, pubsub] of forms) {
          const thrown = thrownBy(() => pubsub.broadcast("x", { any: 1 }));
          expect(thrown).toBeInstanceOf(InvalidArgumentError);
          expect(thrown).toMatchObject({ path: `${start}["~standard"].${path}` });
        }
      },
    );

    test("broadcast() reports an exception from the schema as its error's cause", async () => {
      const a = await new Shells("throwing").start("a");
      const messages = schemaBy(() => {
        throw failure;
      });
      const thrown = thrownBy(() => createPubSub(a, { messages }).broadcast("x", 1));
      expect(thrown).toMatchObject({ cause: failure, value: failure });
    });

    test("broadcast() throws if the schema's output exceeds the message size limit", async () => {
      const a = await new Shells("too much").start("a");
      const messages = schemaBy(() => ({ value: "x".repeat(600 * 1024) }));
      expect(() => createPubSub(a, { messages }).broadcast("x", 1)).toThrow(LimitExceededError);
    });

    test.each<[string, unknown]>([
      ["null", [null]],
      ["an object without a key", [{}]],
      ["not an array", 7],
    ])(
      "broadcast() rejects an invalid message even if the schema's issue path is %s",
      async (_what, path) => {
        const a = await new Shells("strange paths").start("a");
        const messages = schemaBy(() => ({ issues: [{ message: "another", path }] }));
        const thrown = thrownBy(() => createPubSub(a, { messages }).broadcast("x", { any: 1 }));
        expect(thrown).toBeInstanceOf(InvalidArgumentError);
        expect(thrown).toMatchObject({ path: "message", value: { any: 1 } });
      },
    );

    test("a faulty schema drops the message only for its own subscribers", async () => {
      const shells = new Shells("misbehaving receivers");
      const a = await shells.start("a");
      const onA = createPubSub(a);
      const got: unknown[] = [];
      const misbehaving = [() => undefined, () => ({ value: new Point() }), () => ({ issues: 7 })];
      for (const validate of misbehaving)
        createPubSub(a, { messages: schemaBy(validate) }).subscribe("x", (message) => got.push(message));
      onA.subscribe("x", (message) => got.push(message));
      onA.broadcast("x", "any");
      await shells.run(20);
      expect(got).toEqual(["any"]);
      expect(a.stats().messages.misfits).toBe(misbehaving.length);
      expect(shells.log.map(({ message }) => message)).toContain(
        "A message schema failed. The message was dropped.",
      );
    });
  });

  test("dates, sets, bytes and cycles in a message reach its validation schema intact", async () => {
    const shells = new Shells("all values");
    const a = await shells.start("a");
    const seen: unknown[] = [];
    const messages = schemaBy((value: unknown) => {
      seen.push(value);
      return { value };
    });
    const pubsub = createPubSub(a, { messages });
    pubsub.subscribe("x", (message) => seen.push(message));
    const itself: unknown[] = [1];
    itself.push(itself);
    const bare = Object.assign(Object.create(null) as object, { ["__proto__"]: 1, deep: { n: -0 } });
    const sent = {
      at: new Date(7),
      set: new Set([{ n: 1 }]),
      bytes: new Uint8Array([1]),
      itself,
      bare,
      holes: Object.assign(new Array<number>(3), { 0: 1, 2: 3 }),
    };
    pubsub.broadcast("x", sent);
    await shells.run(20);
    expect(seen).toHaveLength(3);
    for (const each of seen) expect(each).toStrictEqual(sent);
  });

  test("a topic without a schema accepts any message, and makes no extra copy", async () => {
    const shells = new Shells("no schema");
    const a = await shells.start("a");
    const got: unknown[] = [];
    const pubsub = createPubSub(a, { messages: { x: z.string() } });
    pubsub.subscribe("y", (message) => got.push(message));
    let reads = 0;
    pubsub.broadcast("y", {
      get n() {
        reads += 1;
        return 1;
      },
    });
    await shells.run(20);
    expect([got, reads]).toEqual([[{ n: 1 }], 1]);
  });
});
