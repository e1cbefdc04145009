import { expect, test } from "vitest";
import { startService } from "../../../../src/http.ts";
import type { Pid } from "../../../../src/index.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

test("N7: a call to a session fails after replyMs, even with Infinity", () =>
  onThreeNodes(async ([a, b], sim) => {
    await using server = await startService(a, { port: 0, tokens: false, limits: { replyMs: 500 } });
    const opened = await fetch(new URL("/v1/sessions", server.url), { method: "POST" });
    const { pid } = (await opened.json()) as { pid: Pid };
    const call = b.call(pid, 0, { timeoutMs: Infinity });
    await expect(Promise.race([call, sim.sleep(1_000)])).rejects.toMatchObject({
      code: "CALL_FAILED",
      cause: { code: "TIMEOUT" },
    });
  }));

test("acceptMs refuses other nodes' messages to an HTTP session", () =>
  onThreeNodes(async ([a, b], sim) => {
    await using server = await startService(a, { port: 0, tokens: false });
    const opened = await fetch(new URL("/v1/sessions", server.url), { method: "POST" });
    const { pid } = (await opened.json()) as { pid: Pid };
    const busy = a.spawn(() => sim.sleep(1_000));
    a.send(busy, 0);
    const drained = a.drain({ acceptMs: 200 });
    b.send(pid, "in time");
    await sim.sleep(300);
    b.send(pid, "late");
    await expect(b.call(pid, 0)).rejects.toMatchObject({ code: "NODE_DOWN", outcome: "none" });
    expect(a.stats().discarded).toMatchObject({ draining: 1 });
    await drained;
  }));
