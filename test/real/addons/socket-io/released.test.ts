import { afterAll, beforeAll, expect, test } from "vitest";
import { NatsServer } from "../../../support/nats-server.ts";
import { describeUnless } from "../../../support/optional.ts";
import { buildRelease, whyNoRelease } from "../../../support/released-build.ts";
import { adapterIn, RecoveryFixture, socketOf } from "./recovery-fixture.ts";

describeUnless(whyNoRelease(), "Socket.IO servers of release 0.2.0 and of this version", () => {
  let nats: NatsServer;
  let release: Parameters<RecoveryFixture["server"]>[0];
  beforeAll(async () => {
    nats = await NatsServer.start();
    const folder = await buildRelease("socket-io");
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
});
