import { expect, test, vi } from "vitest";
import { z } from "zod";
import { z as z3 } from "zod/v3";
import { validate } from "../../../../src/addons/channels/schema.ts";
import { checked } from "../../../../src/index.ts";
import { validateUntilIssues } from "../../../../src/kernel/validation/bounded-issues.ts";

const COUNT = 1_000;
const many = <T>(item: T): T[] => Array(COUNT).fill(item);
const keyed = (item: unknown) => Object.fromEntries(many(item).map((each, index) => [`k${index}`, each]));
const Tags = z.array(z.string());
const Tree = z.object({
  get children() {
    return z.array(Tree);
  },
});
const Nested: z.ZodType = z.lazy(() => z.array(Nested));

test.each<[string, z.ZodType, unknown]>([
  ["an array", z.object({ tags: Tags.max(10).optional() }), { tags: many(0) }],
  ["an array with checks", z.array(z.number().min(1)), many(0)],
  ["nested short arrays", z.array(z.array(Tags)), Array(15).fill(Array(15).fill(Array(15).fill(0)))],
  ["a record's values", z.record(z.string(), z.string()), keyed(0)],
  ["a record's keys", z.record(z.uuid(), z.number()), keyed(0)],
  ["an object's catchall fields", z.object({}).catchall(z.string()), keyed(0)],
  ["a tuple's rest elements", z.tuple([z.string()], z.string()), many(0)],
  ["strict objects", z.array(z.strictObject({})), many({ extra: 1 })],
  ["a pipe", z.unknown().pipe(Tags), many(0)],
  ["an intersection", Tags.and(z.unknown()), many(0)],
  ["a recursive object", Tree, { children: [{ children: many(0) }] }],
  ["a lazy schema", Nested, [many(0)]],
  ["an asynchronous schema", z.tuple([z.any().refine(async () => true), Tags]), [1, many(0)]],
])(
  "zod validation of an input with many errors stops early and keeps the first error: %s",
  async (_label, schema, input) => {
    const all = await schema["~standard"].validate(input);
    const { issues } = await validateUntilIssues(schema, input);
    expect(issues?.length).toBeLessThan(50);
    expect(issues?.[0]).toEqual(all.issues?.[0]);
  },
);

test.each<[string, z.ZodType, unknown]>([
  ["a schema with transforms", z.array(z.string().transform((text) => text.length)), many("abc")],
  ["a union whose second option matches", z.union([Tags, z.array(z.number())]), many(0)],
  ["a schema with a catch() fallback", z.object({ tags: Tags.catch([]) }), { tags: many(0) }],
  [
    "a discriminated union",
    z.array(z.discriminatedUnion("is", [z.object({ is: z.literal(1) })])),
    many({ is: 1 }),
  ],
  [
    "a partial record",
    z.array(z.partialRecord(z.literal("a").or(z.literal("b")), z.number())),
    many({ a: 1 }),
  ],
  ["a loose record", z.looseRecord(z.uuid(), z.string()), keyed(0)],
  [
    "an intersection of strict object schemas",
    z.array(z.strictObject({ a: z.number() })).and(z.array(z.strictObject({ b: z.number() }))),
    many({ a: 1, b: 2 }),
  ],
  ["the z.json() schema", z.json(), many({ a: [null] })],
])(
  "validating a large valid input returns the same value as zod's parse(): %s",
  async (_label, schema, input) => {
    expect(await validateUntilIssues(schema, input)).toEqual({ value: schema.parse(input) });
  },
);

test("schema validation computes a separate default value for each item of a large array", async () => {
  let next = 0;
  const schema = z.array(z.object({ id: z.number().default(() => next++) }));
  const result = await validateUntilIssues(schema, many({}));
  expect(new Set("value" in result ? result.value.map(({ id }) => id) : []).size).toBe(COUNT);
});

test("a zod refinement is not run on input whose validation stopped early", async () => {
  const refine = vi.fn(() => true);
  const schema = z.object({ tags: z.array(z.string().min(1)) }).refine(refine);
  await validateUntilIssues(schema, { tags: [...many(""), null] });
  expect(refine).not.toHaveBeenCalled();
});

test("zod validation does not read the rest of an array with many errors", async () => {
  const get = vi.fn(() => 0);
  const input = Object.defineProperty(many(0), COUNT - 1, { get });
  expect((await validateUntilIssues(Tags, input)).issues).toBeDefined();
  expect(get).not.toHaveBeenCalled();
});

test("zod 3 validation of a large input stops at the first error", async () => {
  const schema = z3.object({ tags: z3.array(z3.string()) });
  const all = await schema["~standard"].validate({ tags: many(0) });
  expect(await validateUntilIssues(schema, { tags: many(0) })).toEqual({ issues: all.issues?.slice(0, 1) });
});

test.each<[string, z3.ZodTypeAny]>([
  ["transforms", z3.array(z3.number().transform(String))],
  ["a union whose second option matches", z3.array(z3.string()).or(z3.array(z3.number()))],
  ["a catch() fallback", z3.array(z3.string()).catch([])],
  ["an asynchronous refinement", z3.array(z3.number().refine(async () => true))],
])(
  "validating a large valid input returns the same value as zod 3's parseAsync(): %s",
  async (_label, schema) => {
    for (const _ of [1, 2])
      expect(await validateUntilIssues(schema, many(0))).toEqual({ value: await schema.parseAsync(many(0)) });
  },
);

test("a large input is validated with valibot's abortEarly option", () => {
  const run = vi.fn();
  validateUntilIssues({ "~standard": { vendor: "valibot", validate() {} }, "~run": run }, many(0));
  expect(run).toHaveBeenCalledWith({ value: many(0) }, { abortEarly: true });
});

test("validation of a large input respects valibot's global language setting", () => {
  const run = (_dataset: object, config: object) => config;
  const validateAll = (value: unknown): object => schema["~run"]({ value }, { lang: "de" });
  const schema = { "~standard": { vendor: "valibot", validate: validateAll }, "~run": run };
  expect(validateUntilIssues(schema, many(0))).toEqual({ lang: "de", abortEarly: true });
  expect(schema["~run"]).toBe(run);
});

test("validation of channel events and method arguments stops early on a large invalid array", () => {
  const check = vi.fn(() => false);
  const schema = z.array(z.number().refine(check));
  expect(validate(schema, many(0), "input")).toMatchObject({ error: { path: "input[0]" } });
  expect(() => checked(schema, () => {})(undefined as never, many(0))).toThrow("input[0]");
  expect(check.mock.calls.length).toBeLessThan(50);
});
