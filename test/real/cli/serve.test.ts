import { connect } from "node:net";
import { describe, expect, test } from "vitest";
import { Cli } from "../../support/cli/command.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { SilentServer } from "../../support/servers/silent-server.ts";

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    socket.once("connect", () => resolve(true)).once("error", () => resolve(false));
    socket.once("connect", () => socket.destroy());
  });
}

describe("`rollcall serve` terminated during startup", () => {
  test.each(["SIGTERM", "SIGINT"] as const)(
    "`rollcall serve` exits with 0 on %s while it waits for an unresponsive bus",
    async (signal) => {
      await using bus = await SilentServer.start();
      await using cli = new Cli(["serve", "--port", "0"], { NATS_URL: `nats://127.0.0.1:${bus.port}` });
      await eventually(() => bus.connections > 0);
      cli.signal(signal);
      await eventually(() => cli.hasEnded);
      expect([await cli.ended(), cli.stdout, cli.stderr]).toStrictEqual([0, "", ""]);
    },
  );

  test("`rollcall serve` exits with 0 when terminated while it discovers other nodes", async () => {
    const port = await freePort();
    await using cli = new Cli(["serve", "--port", "0"], { ROLLCALL_BUS_PORT: `${port}` });
    await eventually(() => accepts(port));
    cli.signal("SIGTERM");
    await eventually(() => cli.hasEnded);
    expect([await cli.ended(), cli.stdout, cli.stderr]).toStrictEqual([0, "", ""]);
  });
});
