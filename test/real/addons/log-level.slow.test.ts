import { afterEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { createChannels } from "../../../src/channels.ts";
import { startProbes, startService } from "../../../src/http.ts";
import { optionsFromEnvironment, startNode } from "../../../src/index.ts";
import { freePort } from "../../support/network/free-port.ts";

afterEach(() => void vi.restoreAllMocks());

test.each([
  ["error", true],
  ["silent", false],
])("add-ons follow their node's LOG_LEVEL=%s", async (LOG_LEVEL, logs) => {
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  const options = optionsFromEnvironment({ ROLLCALL_BUS_PORT: `${await freePort()}`, LOG_LEVEL });
  await using node = await startNode({ ...options, failureDetection: { discoveryMs: 0 } });
  const channels = createChannels(node, { connect: () => ({ id: "ann" }) }).channel("room", {
    emits: { news: z.object({ text: z.string().min(1) }) },
    join: () => true,
  });
  await using service = await startService(node, { port: 0, tokens: false });
  await using probes = await startProbes(node, { host: "127.0.0.1", port: 0 });

  write.mockClear();
  await expect(channels.to("room").broadcast("news", { text: "" })).rejects.toThrow();
  expect(write.mock.calls.length > 0, "channels").toBe(logs);

  for (const [name, { port }] of Object.entries({ service, probes })) {
    write.mockClear();
    using _ = vi.spyOn(node, "stats").mockImplementation(() => {
      throw new Error("broken");
    });
    expect((await fetch(`http://127.0.0.1:${port}/metrics`)).status).toBe(500);
    expect(write.mock.calls.length > 0, name).toBe(logs);
  }
  await channels.close();
});
