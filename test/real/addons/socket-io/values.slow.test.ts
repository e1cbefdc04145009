import { EventEmitter } from "node:events";
import { deserialize, serialize } from "node:v8";
import { io as openClient } from "socket.io-client";
import { expect, onTestFinished, test } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { fixturePerTest, next, roundTrip } from "./fixture.ts";

const fixture = fixturePerTest();

/** Keeps whatever a structured clone keeps. */
const parser = {
  Encoder: class {
    encode = (packet: unknown): Buffer[] => [serialize(packet)];
  },
  Decoder: class extends EventEmitter {
    add = (bytes: Buffer): boolean => this.emit("decoded", deserialize(bytes));
    destroy(): void {}
  },
};

test("a custom Socket.IO parser receives Dates, Maps and bigints from other servers unchanged", async () => {
  const value = {
    at: new Date(0),
    limit: Infinity,
    no: undefined,
    big: 2n ** 60n,
    ids: new Map([[1, new Set([2])]]),
  };
  const [a, b] = await fixture().pair({ server: { parser, connectionStateRecovery: {} } });
  const { emitter, errors } = await fixture().emitter();
  const options = { parser, transports: ["websocket"], reconnection: false, forceNew: true };
  const client = openClient(`http://127.0.0.1:${b.port}`, options);
  onTestFinished(() => void client.close());
  const heard: unknown[] = [];
  client.on("say", (said) => heard.push(said)).on("echo", (said, answer) => answer(said));
  await next(client, "connect");
  await roundTrip(a);

  a.io.emit("say", value);
  emitter.emit("say", value);
  expect(await a.io.timeout(60_000).emitWithAck("echo", value)).toStrictEqual([value]);
  await eventually(() => heard.length === 2);

  client.io.engine.close();
  await eventually(() => b.io.sockets.sockets.size === 0);
  a.io.emit("say", value);
  await roundTrip(a);
  client.connect();
  await eventually(() => heard.length === 3);
  expect(heard).toStrictEqual([value, value, value]);
  expect([a.errors, b.errors, errors]).toEqual([[], [], []]);
});

test("a Socket.IO emit that a custom parser cannot encode reports an error only on the sender", async () => {
  class Encoder {
    encode = (packet: unknown): Buffer[] => [serialize(JSON.parse(JSON.stringify(packet)))];
  }
  const [a, b] = await fixture().pair({ server: { parser: { ...parser, Encoder } } });
  const { emitter, errors } = await fixture().emitter();
  const client = openClient(`http://127.0.0.1:${b.port}`, {
    parser,
    transports: ["websocket"],
    forceNew: true,
  });
  onTestFinished(() => void client.close());
  await next(client, "connect");
  await roundTrip(a);
  for (const sender of [a.io, emitter]) sender.emit("say", { big: 1n });
  await Promise.all([roundTrip(a), emitter.flushed()]);
  expect([a.errors, errors, b.errors]).toEqual([[expect.any(TypeError)], [expect.any(TypeError)], []]);
});
