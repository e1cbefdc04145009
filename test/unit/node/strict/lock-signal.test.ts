import { expect, test } from "vitest";
import { setUp, TTL_MS } from "./fixture.ts";

test.each(["x", "y", "z"])(
  "K6: the signal of a lock on x, y and z aborts when only %s is lost",
  async (weak) => {
    const { failure, shells, start, store } = setUp("one lost name");
    // The last server has no room for one name, so only that name needs the first server for its majority.
    const server = store.members[2] ?? expect.unreachable();
    const execute = server.execute.bind(server);
    server.execute = (request, configuration) => {
      if (!("items" in request) || !request.items[0]?.name.endsWith(`:${weak}`))
        return execute(request, configuration);
      if (request.kind === "acquire") return { kind: "acquired", items: [{ kind: "full", reason: "OOM" }] };
      if (request.kind === "attach") return { kind: "confirmed", items: [{ kind: "lost" }] };
      return execute(request, configuration);
    };
    const node = await start("a");
    let seen: object | undefined;
    const result = node.strictNames.withLock(["x", "y", "z"], async ({ signal }) => {
      store.cut(0);
      await new Promise<void>((resolve) => shells.clock.after(2 * TTL_MS, resolve));
      seen = { aborted: signal.aborted, held: node.stats().leases.held };
    });
    expect(await failure(result)).toMatchObject({ code: "LEASE_LOST" });
    expect(seen).toEqual({ aborted: true, held: 2 });
  },
);
