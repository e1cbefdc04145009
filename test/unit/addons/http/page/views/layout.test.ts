import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { layout, MAX_DRAWN_NODES, type Zone } from "../../../../../../src/addons/http/page/views/layout.js";

const sizes = fc.record({
  reachable: fc.nat(MAX_DRAWN_NODES),
  lost: fc.nat(MAX_DRAWN_NODES),
  width: fc.integer({ min: 330, max: 1_400 }),
});
const HEIGHT = 104;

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
        for (const point of [self, ...near.points]) expect(point.x).toBeLessThan(divider.from.x);
        for (const point of far.points) expect(point.x).toBeGreaterThan(divider.from.x);
      }),
    );
  });
});
