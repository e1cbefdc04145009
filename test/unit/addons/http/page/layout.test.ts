import fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  layout,
  MAX_DRAWN_NODES,
  type Zone,
  zigzagPath,
} from "../../../../../src/addons/http/page/layout.js";

const sizes = fc.record({
  reachable: fc.nat(MAX_DRAWN_NODES),
  lost: fc.nat(MAX_DRAWN_NODES),
  width: fc.integer({ min: 330, max: 1_400 }),
});
const HEIGHT = 384;

describe("the cluster diagram", () => {
  test("the cluster diagram places every node within its bounds", () => {
    fc.assert(
      fc.property(sizes, ({ reachable, lost, width }) => {
        const places = layout(reachable, lost, width, HEIGHT);
        expect(places.reachable.points).toHaveLength(reachable);
        expect(places.lost.points).toHaveLength(lost);
        const inside = ({ points, radius }: Zone) =>
          points.every(
            ({ x, y }) => x >= radius && x <= width - radius && y >= radius && y <= HEIGHT - radius,
          );
        expect(inside(places.reachable) && inside(places.lost)).toBe(true);
      }),
    );
  });

  test("the cluster diagram puts reachable and lost nodes on opposite sides of a divider", () => {
    fc.assert(
      fc.property(sizes, ({ reachable, lost, width }) => {
        const { reachable: near, lost: far, divider, self } = layout(reachable, lost, width, HEIGHT);
        if (divider === undefined) {
          expect(lost).toBe(0);
          return;
        }
        const side = divider.from.x === divider.to.x ? "x" : "y";
        for (const point of [self, ...near.points]) expect(point[side]).toBeLessThan(divider.from[side]);
        for (const point of far.points) expect(point[side]).toBeGreaterThan(divider.from[side]);
      }),
    );
  });

  test("the cluster diagram's divider is vertical on a desktop and horizontal on a phone", () => {
    const desktop = layout(3, 2, 900, HEIGHT).divider;
    expect(desktop?.from.x).toBe(desktop?.to.x);
    const phone = layout(3, 2, 358, HEIGHT).divider;
    expect(phone?.from.y).toBe(phone?.to.y);
    expect(phone && zigzagPath(phone)).toMatch(/^M8\.0,(\d+\.\d)L.*L350\.0,\1$/);
  });

  test("the cluster diagram omits labels when there is no room for them", () => {
    expect(layout(4, 1, 900, HEIGHT).reachable).toMatchObject({ isLabelled: true, showsCounts: true });
    expect(layout(40, 30, 900, HEIGHT)).toMatchObject({
      reachable: { isLabelled: false, showsCounts: false },
      lost: { isLabelled: false, showsCounts: false },
    });
  });
});
