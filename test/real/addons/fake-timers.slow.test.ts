import { afterEach, test, vi } from "vitest";
import { pause } from "../../../src/kernel/time/clock.ts";
import { realClock } from "../../../src/kernel/time/real-clock.ts";
import { ChannelsFixture } from "../../support/channels/channels-fixture.ts";
import { RawSocket } from "../../support/channels/raw-socket.ts";
import { eventually } from "../../support/eventually.ts";
import { ServiceFixture } from "../../support/http/service-fixture.ts";
import { fixturePerTest } from "./socket-io/fixture.ts";

const socketIo = fixturePerTest();

afterEach(() => void vi.useRealTimers());

/** Sends one message under fake timers, waits until it has arrived, and sends another one after they are removed. */
async function sendDuringAndAfter(send: (text: string) => unknown, received: () => unknown): Promise<void> {
  const hasArrived = (text: string) => JSON.stringify(received()).includes(text);
  vi.useFakeTimers({
    toFake: ["setTimeout", "setInterval", "setImmediate", "queueMicrotask", "performance", "Date"],
  });
  void send("during");
  while (!hasArrived("during")) await pause(realClock, 5);
  vi.useRealTimers();
  void send("after");
  await eventually(() => hasArrived("after"));
}

test("channels deliver messages while a test uses fake timers, and afterwards", async () => {
  await using fixture = await ChannelsFixture.open();
  const { app, url } = await fixture.start();
  await using client = await RawSocket.open(url);
  client.send("1", "1", "room:1", "phx_join", {});
  await client.take();
  await sendDuringAndAfter(
    (text) => app.to("room:1").broadcast("said", { text }),
    () => client.frames,
  );
});

test("the Socket.IO adapter delivers events while a test uses fake timers, and afterwards", async () => {
  const [a, b] = await socketIo().pair();
  const heard: unknown[] = [];
  b.io.on("say", (text) => heard.push(text));
  await sendDuringAndAfter(
    (text) => a.io.serverSideEmit("say", text),
    () => heard,
  );
});

test("the HTTP service streams events while a test uses fake timers, and afterwards", async () => {
  await using fixture = await ServiceFixture.start();
  const { client, node } = await fixture.serve();
  using stream = client.stream("/v1/watch/names");
  await stream.saw(() => true);
  await sendDuringAndAfter(
    (text) => node.names.register(text, node.spawn()),
    () => stream.events,
  );
});
