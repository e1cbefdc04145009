import { expect, test } from "vitest";

/** The module belongs to the browser page, and has no type declarations. */
const PAGE = new URL("../../../../examples/phoenix-like-pubsub/page/latest.js", import.meta.url);
const { latest } = (await import(PAGE.href)) as { latest(metas: readonly Meta[]): Meta };

interface Meta {
  readonly revision: number;
  readonly phx_ref: string;
}

test("the example shows a visitor's newest presence entry, regardless of arrival order", () => {
  const [first, second, third] = [
    { revision: 9, phx_ref: "z" },
    { revision: 10, phx_ref: "a" },
    { revision: 2, phx_ref: "m" },
  ];
  expect(latest([first, second, third])).toBe(second);
  expect(latest([second, third, first])).toBe(second);
  expect(latest([third, first, second])).toBe(second);
  expect(latest([third])).toBe(third);
});

test("all browser tabs choose the same presence metadata when two entries have the same revision", () => {
  const [left, right] = [
    { revision: 3, phx_ref: "a" },
    { revision: 3, phx_ref: "b" },
  ];
  expect(latest([left, right])).toBe(latest([right, left]));
});
