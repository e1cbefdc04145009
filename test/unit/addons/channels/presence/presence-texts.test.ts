import { beforeEach, describe, expect, test } from "vitest";
import { PresenceTexts } from "../../../../../src/addons/channels/presence/presence-texts.ts";
import type { PresenceMeta, Presences } from "../../../../../src/index.ts";

describe("presences in JSON", () => {
  const invalidKeys: string[] = [];
  let texts: PresenceTexts;

  beforeEach(() => {
    invalidKeys.length = 0;
    texts = new PresenceTexts((key) => invalidKeys.push(key));
  });

  const meta = (ref: string, fields: object = {}): PresenceMeta => ({ ...fields, phx_ref: ref });
  const of = (...entries: readonly (readonly [string, ...PresenceMeta[]])[]): Presences =>
    Object.fromEntries(entries.map(([key, ...metas]) => [key, { metas }]));
  const read = (json: string | undefined): unknown => JSON.parse(json ?? "null");

  test("the presence list sent as JSON handles keys such as __proto__, and reflects each change", () => {
    const there = of(["ann", meta("1")], ["__proto__", meta("2", { as: '"' })]);
    texts.reset(there);
    expect(read(texts.state)).toEqual(there);
    const joins = of(["ann", meta("3")]);
    const leaves = of(["ann", meta("1")], ["__proto__", meta("2")]);
    // A leave is reported with the metadata that was last known.
    expect(read(texts.change(joins, leaves))).toEqual({
      joins,
      leaves: of(["ann", meta("1")], ["__proto__", meta("2", { as: '"' })]),
    });
    expect(read(texts.state)).toEqual(of(["ann", meta("3")]));
    texts.change({}, of(["ann", meta("3")]));
    expect(read(texts.state)).toEqual({});
  });

  test("a Buffer in presence metadata is serialized to JSON like a Uint8Array", () => {
    texts.reset(of(["ann", meta("1", { keys: [Buffer.of(7), Uint8Array.of(7)] })]));
    expect(texts.state).toContain('"keys":[{"0":7},{"0":7}]');
  });

  test("the presence list sent as JSON keeps a user's other connections when one leaves", () => {
    texts.reset(of(["ann", meta("1"), meta("2")]));
    expect(read(texts.change({}, of(["ann", meta("1")])))).toEqual({
      joins: {},
      leaves: of(["ann", meta("1")]),
    });
    expect(read(texts.state)).toEqual(of(["ann", meta("2")]));
  });

  test("the presence list is serialized to JSON once for all clients until it changes", () => {
    let encoded = 0;
    const counting = {
      toJSON() {
        encoded += 1;
        return "counted";
      },
    };
    texts.reset(of(["ann", meta("1", { counting })]));
    expect(texts.state).toBe(texts.state);
    const before = texts.state;
    texts.change(of(["bob", meta("2")]), {});
    expect(texts.state).not.toBe(before);
    texts.change({}, of(["bob", meta("2")]));
    texts.reset(of(["ann", meta("1", { counting })]));
    expect(read(texts.state)).toEqual(of(["ann", meta("1", { counting: "counted" })]));
    expect(encoded).toBe(1);
  });

  test("the presence list sent as JSON omits unserializable metadata, and reports it once", () => {
    const odd = meta("9", { n: 1n });
    texts.reset(of(["odd", odd], ["ann", meta("1"), meta("8", { n: 1n })]));
    expect(read(texts.state)).toEqual(of(["ann", meta("1")]));
    expect(invalidKeys).toEqual(["odd", "ann"]);
    texts.reset(of(["odd", odd]));
    expect(read(texts.state)).toEqual({});
    expect(invalidKeys).toEqual(["odd", "ann"]);
    expect(read(texts.change(of(["odd", meta("10")]), of(["odd", odd])))).toEqual({
      joins: of(["odd", meta("10")]),
      leaves: {},
    });
    expect(read(texts.state)).toEqual(of(["odd", meta("10")]));
  });

  test("no presence diff is sent when none of the changed presences can be serialized", () => {
    texts.reset(of(["ann", meta("1")]));
    const before = texts.state;
    expect(texts.change(of(["odd", meta("2", { n: 1n })]), {})).toBeUndefined();
    expect(texts.change({}, of(["odd", meta("2", { n: 1n })]))).toBeUndefined();
    expect(texts.state).toBe(before);
    expect(invalidKeys).toEqual(["odd"]);
  });
});
