import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { eventually, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { fixturePerTest, next, receivedFrom } from "./fixture.ts";

const fixture = fixturePerTest();

/** A server whose `io.close()` has to wait, because the other server is silent until `proxy.heal()`. */
async function besideHungServer(server = {}) {
  const proxy = await fixture().proxy();
  const [site] = await fixture().pair({ server }, { server, busPort: proxy.port });
  site.io.of("/other");
  const guests = [await fixture().guest(site), await fixture().guest(site, [], "/other")];
  proxy.stall();
  return { site, guests, proxy };
}

describe.concurrent("closing", () => {
  test.for([
    ["without recovery", {}],
    ["with recovery", { connectionStateRecovery: {} }],
  ] as const)("io.close() disconnects clients without waiting for a hung server: %s", async ([, server]) => {
    const { site, guests, proxy } = await besideHungServer(server);
    const reasons = guests.map(async ({ client }) => (await next(client, "disconnect"))[0]);
    const closed = site.io.close();
    await nextTurn();
    for (const { socket } of guests) expect(socket.conn.readyState).not.toBe("open");
    // Clients reconnect by themselves after this reason, unlike after "io server disconnect".
    expect(await Promise.all(reasons)).toEqual(["transport close", "transport close"]);
    proxy.heal();
    await closed;
  });

  test("a Socket.IO client gets other servers' emits after acceptMs", async () => {
    const [a, b] = await fixture().pair();
    const guest = await fixture().guest(a);
    const busy = a.node.spawn(() => next(guest.client, "finish"));
    a.node.send(busy, 0);
    const { pid } = a.node.spawn(() => {});
    const drained = a.node.drain({ acceptMs: 0, deadlineMs: WAIT_TIMEOUT_MS });
    await eventually(() =>
      b.node.call(pid, 0).then(
        () => false,
        ({ code }) => code === "NODE_DOWN",
      ),
    );
    b.io.emit("say", "late");
    expect(await receivedFrom(b, guest)).toEqual([["late"]]);
    guest.socket.emit("finish");
    await drained;
  });

  test("a Socket.IO server that is closing refuses new clients", async () => {
    const { site, proxy } = await besideHungServer();
    const closed = site.io.close();
    const { client } = fixture().client(site.port);
    const outcomes = ["connect", "connect_error", "disconnect"].map((event) =>
      next(client, event).then(() => event),
    );
    expect(await Promise.race(outcomes)).not.toBe("connect");
    proxy.heal();
    await closed;
  });
});
