import { expect, test } from "vitest";
import { startService } from "../../../../src/http.ts";
import type { Pid } from "../../../../src/index.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

test("N7: a call to a session fails after replyMs, even with Infinity", () =>
  onThreeNodes(async ([a, b], sim) => {
    await using server = await startService(a, { port: 0, limits: { replyMs: 500 } });
    const opened = await fetch(new URL("/v1/sessions", server.url), { method: "POST" });
    const { pid } = (await opened.json()) as { pid: Pid };
    const call = b.call(pid, 0, { timeoutMs: Infinity });
    await expect(Promise.race([call, sim.sleep(1_000)])).rejects.toMatchObject({
      code: "CALL_FAILED",
      cause: { code: "TIMEOUT" },
    });
  }));
