import { expect } from "vitest";
import { NEW_LOG_GUARD_MS } from "../../../src/lease/limits.ts";
import type { SessionClient } from "../../contract/lease/session-client.ts";
import { pause } from "../eventually.ts";

/** Opens a session on JetStream, and waits until the log is no longer new. Fails if any longer guard period is running. */
export async function openPastNewLog(client: SessionClient): Promise<void> {
  await client.peer.connected(0);
  let reply = await client.open();
  while (reply.kind === "kept" && reply.waitMs !== undefined) {
    expect(reply.waitMs).toBeLessThanOrEqual(NEW_LOG_GUARD_MS);
    await pause(reply.waitMs);
    // A short session may have expired meanwhile, so a renewal could fail.
    reply = await client.open();
  }
  expect(reply).toMatchObject({ kind: "kept" });
}
