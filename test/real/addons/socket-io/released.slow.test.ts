import { afterAll, beforeAll, expect, test } from "vitest";
import type { createEmitter } from "../../../../src/socket-io.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { describeUnless } from "../../../support/optional.ts";
import { buildRelease, RELEASE, whyNoRelease } from "../../../support/package/released-build.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { adapterIn, gapAfterJoins, RecoveryFixture, socketOf } from "./recovery-fixture.ts";

describeUnless(whyNoRelease(RELEASE), `Socket.IO servers of release ${RELEASE} and of this version`, () =>
  testBeside(RELEASE),
);

function testBeside(commit: string): void {
  let nats: NatsServer;
  let release: Parameters<RecoveryFixture["server"]>[0] & { createEmitter: typeof createEmitter };
  beforeAll(async () => {
    nats = await NatsServer.start();
    const folder = await buildRelease(commit, "socket-io");
    release = { ...(await import(`${folder}/index.js`)), ...(await import(`${folder}/socket-io.js`)) };
  });
  afterAll(() => nats[Symbol.asyncDispose]());

  test("a Socket.IO server with the previous adapter release sees a room join made on a current server", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [old, current] = await Promise.all([fixture.server(release), fixture.server()]);
    await fixture.linked();
    await socketOf(current, await fixture.client(current)).join("new room");
    expect(adapterIn(old.io).socketCount("new room")).toBe(1);
  });

  test("a Socket.IO client recovers its session between servers with the previous and current adapter releases", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [old, current] = await Promise.all([fixture.server(release), fixture.server()]);
    await fixture.linked();
    const client = await fixture.client(old);
    for (const from of [old, current]) fixture.stream(from);
    for (const to of [current, old]) {
      await fixture.traffic();
      expect(await client.move(to)).toBe(true);
    }
    await fixture.close(old);
    expect(await client.move(current)).toBe(true);
    await fixture.expectComplete(client);
  });

  test("a Socket.IO client that switched servers is disconnected when an unknown, cut-off server of the previous release returns", async () => {
    await using proxy = await TcpProxy.start(nats.port);
    await using fixture = new RecoveryFixture(nats.url);
    const old = await fixture.server(release, `nats://127.0.0.1:${proxy.port}`);
    proxy.cut();
    const [a, b] = await Promise.all([fixture.server(), fixture.server()]);
    await eventually(() => [a, b].every(({ io }) => adapterIn(io).stats().servers === 1));
    const [moving, staying] = [await fixture.client(a), await fixture.client(a)];
    await gapAfterJoins();
    old.io.emit("note", "missed");
    expect(await moving.move(b)).toBe(true);
    proxy.heal();
    await eventually(() => moving.socket.disconnected);
    expect([await moving.connect(b), staying.socket.connected]).toEqual([false, true]);
  });

  test("a Socket.IO client that switched servers stays connected when a new emitter or server of the previous release starts", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [old, a, b] = await Promise.all([fixture.server(release), fixture.server(), fixture.server()]);
    await fixture.linked();
    const client = await fixture.client(a);
    expect(await client.move(b)).toBe(true);
    const late = await fixture.server(release);
    const emitter = release.createEmitter(old.node);
    await eventually(() => emitter.socketCount("room") > 0 && adapterIn(late.io).socketCount("room") > 0);
    for (const from of [late, emitter]) fixture.stream(from);
    await fixture.expectComplete(client);
    expect(await client.move(b)).toBe(true);
    await emitter.close();
  });
}
