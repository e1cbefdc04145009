import { createConnection, type Socket } from "node:net";
import { expect, test } from "vitest";
import { embeddedBus } from "../../../src/index.ts";
import { admittedSocket, BUS_KEY } from "../../support/network/bus-key.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const SUBSCRIBED = [
  "a>b.c",
  "a.>b",
  "a*b",
  "*a.b",
  "a.>",
  "a.>.b",
  ">",
  "a..b",
  ".a",
  "a.",
  "*",
  ">.a",
  "a>",
  "a.*",
];
const PUBLISHED = ["a>b.c", "a.>b", "a*b", "a.b", "a..b", ".a", "a.", "a.*", "a.>", "*", ">"];

/** Subscribes and publishes to all test subjects, and returns the broker's output after its greeting. */
function brokerOutput(socket: Socket, pedantic: boolean): Promise<readonly string[]> {
  const commands = [
    `CONNECT ${JSON.stringify({ verbose: false, pedantic })}`,
    ...SUBSCRIBED.map((subject, sid) => `SUB ${subject} ${sid}`),
    ...PUBLISHED.map((subject) => `PUB ${subject} 0\r\n`),
    "PING",
  ];
  return new Promise((resolve, reject) => {
    let text = "";
    socket.on("error", reject);
    socket.on("data", (chunk) => {
      text += chunk.toString();
      if (!text.includes("PONG")) return;
      socket.destroy();
      // The delivery order among several subscribers is unspecified.
      resolve(
        text
          .split("\r\n")
          .filter((line) => !line.startsWith("INFO"))
          .sort(),
      );
    });
    socket.write(commands.map((command) => `${command}\r\n`).join(""));
  });
}

test("the embedded broker accepts the same subjects as nats-server", async () => {
  const server = await NatsServer.start();
  const port = await freePort();
  const host = await BusPeer.connect(embeddedBus({ port, key: BUS_KEY }), "host@1");
  try {
    for (const pedantic of [false, true]) {
      const said = await brokerOutput(await admittedSocket(port), pedantic);
      expect(said).toEqual(await brokerOutput(createConnection(server.port, "127.0.0.1"), pedantic));
      expect(said).toContain("MSG a>b.c 0 0");
    }
  } finally {
    await host.connection.close();
    await server[Symbol.asyncDispose]();
  }
});
