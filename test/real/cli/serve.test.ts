import { connect } from "node:net";
import { describe, expect, test } from "vitest";
import { Cli } from "../../support/cli/command.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/free-port.ts";
import { SilentServer } from "../../support/silent-server.ts";

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    socket.once("connect", () => resolve(true)).once("error", () => resolve(false));
    socket.once("connect", () => socket.destroy());
  });
}

describe("a server that is asked to end while it starts", () => {
  test.each(["SIGTERM", "SIGINT"] as const)(
    "a server that is asked to end while it starts ends with 0 on %s, though the bus is silent",
    async (signal) => {
      await using bus = await SilentServer.start();
      await using cli = new Cli(["serve", "--port", "0"], { NATS_URL: `nats://127.0.0.1:${bus.port}` });
      await eventually(() => bus.connections > 0);
      cli.signal(signal);
      await eventually(() => cli.hasEnded);
      expect([await cli.ended(), cli.stdout, cli.stderr]).toStrictEqual([0, "", ""]);
    },
  );

  test("a server that is asked to end while it starts ends with 0 when it has the bus, and looks for other nodes", async () => {
    const port = await freePort();
    await using cli = new Cli(["serve", "--port", "0"], { ROLLCALL_BUS_PORT: `${port}` });
    await eventually(() => accepts(port));
    cli.signal("SIGTERM");
    await eventually(() => cli.hasEnded);
    expect([await cli.ended(), cli.stdout, cli.stderr]).toStrictEqual([0, "", ""]);
  });
});
