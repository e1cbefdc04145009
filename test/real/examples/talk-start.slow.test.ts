import { createServer, type Server } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Talk } from "../../support/examples/talk.ts";
import { freePort } from "../../support/network/free-port.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

/** A server that occupies a port and closes every connection. */
let portBlocker: Server;
let taken: number;
let nats: NatsServer;

beforeAll(async () => {
  // The example uses three consecutive ports. The second one is taken.
  taken = (await freePort(3)) + 1;
  portBlocker = createServer((socket) =>
    socket.on("error", () => undefined).end("HTTP/1.1 400 Bad Request\r\n\r\n"),
  );
  await new Promise<void>((resolve) => portBlocker.listen(taken, "127.0.0.1", resolve));
  nats = await NatsServer.start();
});

afterAll(async () => {
  await new Promise((resolve) => portBlocker.close(resolve));
  await nats[Symbol.asyncDispose]();
});

/** Expects the example to exit with this code after printing exactly one line. */
async function failsWith(
  line: RegExp,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<void> {
  const { code, output } = await Talk.fail(args, env);
  expect(output.trimEnd().split("\n")).toEqual([expect.stringMatching(line)]);
  expect(code).toBe(1);
}

test("the conference talk demo reports a port in use, and the option that changes it", async () => {
  const busPort = `${await freePort()}`;
  const line = new RegExp(`^Port ${taken} is already in use\\. Choose others with --port\\.$`);
  await failsWith(line, ["--port", `${taken - 1}`, "--bus-port", busPort]);
  await failsWith(line, ["--port", `${taken - 1}`, "--bus-port", busPort, "--only", "2"]);
});

test("the conference talk demo reports a bus port in use, and the option that changes it", async () => {
  await failsWith(
    new RegExp(
      `^Cannot use port ${taken} for the embedded bus\\. .* Choose another port with --bus-port\\.$`,
    ),
    [...["--port", "0", "--bus-port", `${taken}`]],
  );
});

test("the conference talk demo reports a listen address that is not local", async () => {
  await failsWith(/^203\.0\.113\.7 is not an address of this machine\. /, [
    "--port",
    "0",
    "--host",
    "203.0.113.7",
  ]);
});

test("the conference talk demo reports an unreachable NATS server without revealing credentials", async () => {
  const port = await freePort();
  const NATS_URL = `nats://ann:s3cret@127.0.0.1:${port}`;
  await failsWith(
    new RegExp(`^Cannot connect to NATS at 127\\.0\\.0\\.1:${port} .*NATS_URL`),
    ["--port", "0"],
    {
      NATS_URL,
    },
  );
});

test("two conference talk demos on one NATS server are isolated if their cluster names differ", async () => {
  const env = { NATS_URL: nats.url };
  await using _ann = await Talk.start(["--port", "0", "--cluster", "ann"], env);
  await failsWith(
    /^The cluster ann already has a node called talk-\d\..* --cluster\.$/,
    ["--port", "0", "--cluster", "ann"],
    env,
  );
  await using bob = await Talk.start(["--port", "0", "--cluster", "bob"], env);
  // Their ports are not consecutive, so a single node cannot be restarted by hand.
  expect(bob.output).not.toContain("--only");
});
