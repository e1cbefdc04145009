import { expect, test, vi } from "vitest";
import { Shells } from "../../../support/clusters/shells.ts";

test.each(["busClosed", "unauthorized"])("node.closed reports %s, and a watch throws", async (kind) => {
  const shells = new Shells(kind);
  const bus = shells.network.bus("a");
  const connect = vi.spyOn(bus, "connect");
  const node = await shells.start("a", { bus });
  const events = node.watchNodes();
  await events.next();
  connect.mock.calls[0]?.[0].onStatus({ kind: "closed", unauthorized: kind === "unauthorized" });
  expect(await shells.until(node.closed)).toEqual({ kind, error: expect.any(Error) });
  await expect(events.next()).rejects.toMatchObject({ code: "BUS_CLOSED" });
});
