import { createServer } from "node:http";
import { Server } from "socket.io";
import { expect, test } from "vitest";
import { createAdapter } from "../../../../src/socket-io.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

test("a burst of emits that exceeds the outbox arrives in order, without waiting for probes", () =>
  onThreeNodes(
    async ([a, b], sim) => {
      const sender = new Server(createServer(), { adapter: createAdapter(a) });
      const receiver = new Server(createServer(), { adapter: createAdapter(b) });
      const got: number[] = [];
      receiver.on("part", (index) => got.push(index));
      await sim.sleep(1_000);
      const sent = Array.from({ length: 100 }, (_, index) => index);
      for (const index of sent) sender.serverSideEmit("part", index, "x".repeat(20_000));
      await sim.sleep(1_000);
      expect(got).toEqual(sent);
    },
    { limits: { outboundBytes: 100_000 } },
  ));
