import { createConnection, type Socket } from "node:net";
import { expect, test } from "vitest";
import { embeddedBus } from "../../../src/index.ts";
import { admittedSocket, BUS_KEY } from "../../support/network/bus-key.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const SUBSCRIBED = ["a>b.c", "a.>b", "a*b", "*a.b", "a.>", ">", "*", "a>", "a.*"];
const PUBLISHED = ["a>b.c", "a.>b", "a*b", "a.b", "a.*", "a.>", "*", ">"];

/** Sends the commands, and returns the broker's output up to its PONG, without the greeting. */
function send(socket: Socket, lines: readonly string[]): Promise<readonly string[]> {
  const commands = [...lines, "PING"];
  return new Promise((resolve, reject) => {
    let text = "";
    socket.on("error", reject);
    socket.on("data", (chunk) => {
      text += chunk.toString();
      if (!text.includes("PONG")) return;
      socket.removeAllListeners("data").pause();
      // The delivery order among several subscribers is unspecified.
      resolve(
        text
          .split("\r\n")
          .filter((line) => !line.startsWith("INFO"))
          .sort(),
      );
    });
    socket.resume().write(commands.map((command) => `${command}\r\n`).join(""));
  });
}

/** Subscribes and publishes to all test subjects, and returns what the subscriber gets. */
async function deliveries(subscriber: Socket, publisher: Socket): Promise<readonly string[]> {
  const connect = 'CONNECT {"verbose":false,"pedantic":false}';
  try {
    await send(subscriber, [connect, ...SUBSCRIBED.map((subject, sid) => `SUB ${subject} ${sid}`)]);
    await send(publisher, [connect, ...PUBLISHED.map((subject) => `PUB ${subject} 0\r\n`)]);
    return await send(subscriber, []);
  } finally {
    subscriber.destroy();
    publisher.destroy();
  }
}

test("the embedded broker matches the same subjects as nats-server", async () => {
  const server = await NatsServer.start();
  const port = await freePort();
  const host = await BusPeer.connect(embeddedBus({ port, key: BUS_KEY }), "host@1");
  try {
    const toNats = () => createConnection(server.port, "127.0.0.1");
    const said = await deliveries(await admittedSocket(port), await admittedSocket(port));
    expect(said).toEqual(await deliveries(toNats(), toNats()));
    expect(said).toContain("MSG a>b.c 0 0");
  } finally {
    await host.connection.close();
    await server[Symbol.asyncDispose]();
  }
});
