import { expect, onTestFinished, test } from "vitest";
import { WebSocket } from "ws";
import { type ConnectOptions, connect } from "../../../../src/channels-client.ts";
import { deferred } from "../../../../src/runtime/waiting/waits.ts";
import { ChannelsFixture } from "../../../support/channels/channels-fixture.ts";
import { eventually } from "../../../support/eventually.ts";

/** Creates a client whose WebSockets fail until `unblock` is called. */
function blockedClient(url: string, options: ConnectOptions = {}) {
  let isBlocked = true;
  class Transport extends WebSocket {
    constructor(endpoint: string, protocols?: string[]) {
      super(endpoint, protocols);
      if (isBlocked) this.terminate();
    }
  }
  const client = connect(url, { transport: Transport, ...options });
  onTestFinished(client.close);
  return { client, unblock: () => (isBlocked = false) };
}

test("the browser client switches from polling to a WebSocket without interrupting events or presence", async () => {
  await using fixture = await ChannelsFixture.open();
  const { app, url } = await fixture.start();
  const watcher = connect(url, { transport: WebSocket, params: { user: "bob" } });
  onTestFinished(watcher.close);
  const connections: number[] = [];
  watcher.channel("lobby", { as: "on" }).subscribe(({ value }) => {
    if (value?.["ann"] !== undefined || connections.length > 0)
      connections.push(value?.["ann"]?.metas.length ?? 0);
  });
  const { client, unblock } = blockedClient(url);
  client.channel("lobby", { as: "on" }).subscribe(() => {});
  await eventually(() => connections.length > 0);
  expect(client.connection.get().transport).toBe("longpoll");
  unblock();
  while (client.connection.get().transport !== "websocket") await client.channel("room:1").push("echo", {});
  await eventually(() => connections.length === 3);
  expect([connections, app.stats().webSockets]).toEqual([[1, 2, 1], 2]);
});

test("a long-polling client can reconnect with a new token after a refused login", async () => {
  await using fixture = await ChannelsFixture.open();
  const { url } = await fixture.start({
    connect({ token }) {
      if (token === undefined) throw Object.assign(new Error("Log in first."), { code: "REFUSED" });
      return { id: token };
    },
  });
  let token: string | undefined;
  const { client } = blockedClient(url, { token: () => token });
  const lobby = client.channel("lobby", { as: "on" });
  lobby.subscribe(() => {});
  await expect(lobby.push("become", {})).rejects.toMatchObject({ code: "REFUSED", outcome: "none" });
  expect(client.connection.get()).toEqual({ status: "refused", reason: "Log in first." });
  for (token of ["ann", "zoë"]) {
    client.reconnect();
    await eventually(() => String(Object.keys(lobby.get().value ?? {})) === token);
  }
});

test.each(["Bearer s3cret", "???>>>", "鍵 100%\n"])(
  "the token %j arrives unchanged, and not in the URL",
  async (token) => {
    await using fixture = await ChannelsFixture.open();
    const seen: unknown[] = [];
    const { url } = await fixture.start({
      connect({ params, token }) {
        seen.push({ params: { ...params }, token });
        return { id: "ann" };
      },
    });
    const direct = connect(url, { transport: WebSocket, token: () => token });
    onTestFinished(direct.close);
    for (const client of [direct, blockedClient(url, { token: () => token }).client])
      await client.channel("room:1").push("echo", {});
    expect(seen).toEqual(Array(2).fill({ params: {}, token }));
  },
);

test("the browser client discards events queued offline if it reconnects as a different user", async () => {
  await using fixture = await ChannelsFixture.open();
  const { app, url } = await fixture.start({ connect: ({ token = "" }) => ({ id: token.slice(0, 3) }) });
  let token = "ann1";
  const client = connect(url, { transport: WebSocket, token: () => token });
  onTestFinished(client.close);
  const room = client.channel("room:1");
  const pushAcross = async (next: string) => {
    await room.push("echo", {});
    const { promise, resolve } = deferred<unknown>();
    const unsubscribe = room.subscribe(({ status }) => {
      if (status !== "stale") return;
      unsubscribe();
      resolve(room.push("echo", { n: 1 }).catch((error) => error));
      token = next;
    });
    app.disconnect("ann");
    return promise;
  };
  expect(await pushAcross("ann2")).toEqual({ n: 1 });
  expect(await pushAcross("bob1")).toMatchObject({ code: "DISCONNECTED", outcome: "none" });
});
