import { expect, test } from "vitest";
import { z } from "zod";
import { type ClusterNode, createPubSub } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

test.each(["table", "bus"] as const)(
  "with routing %s, rejected broadcasts cause one warning without their content",
  async (routing) => {
    const lines: string[] = [];
    const warn = (...line: unknown[]) => lines.push(JSON.stringify(line));
    await simulate({
      ...{ seeds: 1, nodes: 2, options: { logger: { debug() {}, info() {}, warn, error: warn } } },
      async workload(sim) {
        const [older, newer] = sim.nodes as [ClusterNode, ClusterNode];
        createPubSub(older, { routing, messages: z.strictObject({}) }).subscribe("orders", () => {});
        const pubsub = createPubSub(newer, { routing });
        await older.settled();
        for (let sent = 0; sent < 20; sent += 1) pubsub.broadcast("orders", { secret: "secret" });
        await sim.sleep(100);
        expect(older.stats().messages.misfits).toBe(20);
      },
    });
    expect(lines).toEqual([expect.stringMatching(/"topic":"orders".*schema rejects/)]);
    expect(lines.join()).not.toContain("secret");
  },
);
