import { expect, test } from "vitest";
import type { Pid } from "../../../../src/index.ts";
import { ServiceFixture } from "../../../support/http/service-fixture.ts";

test("a call to an HTTP client is refused when that client has too many unanswered calls", async () => {
  await using fixture = await ServiceFixture.start();
  const { client, node } = await fixture.serve({ limits: { pendingReplies: 1 } });
  const session = await client.openSession();
  node.call(session.pid as Pid, "first").catch(() => undefined);
  await expect(node.call(session.pid as Pid, "second")).rejects.toThrow("limits.pendingReplies is 1");
});
