import { once } from "node:events";
import { get } from "node:http";
import { connect } from "node:net";
import { describe, expect, test } from "vitest";
import { Cli, rollcall } from "../../support/cli/command.ts";
import { eventually } from "../../support/eventually.ts";
import { HttpClient, printedLink } from "../../support/http/http-client.ts";
import { ServiceProcess } from "../../support/http/service-process.ts";
import { freePort } from "../../support/network/free-port.ts";
import { SilentServer } from "../../support/servers/silent-server.ts";

const GIVEN = "a-given-token-of-the-test";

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

async function serve(...flags: string[]): Promise<ServiceProcess> {
  return ServiceProcess.start({ env: { ROLLCALL_BUS_PORT: `${await freePort()}` }, flags });
}

test("`rollcall serve` shortens a linger time that would outlast its deadline", async () => {
  await using server = await serve("--linger-ms", "600000", "--deadline-ms", "4000");
  server.signal("SIGTERM");
  await eventually(async () => (await fetch(`${server.url}/readyz`)).status === 503);
  await eventually(() => server.hasEnded);
  expect(await server.ended(), server.output).toBe(0);
});

test("`rollcall serve` on loopback accepts a proxy's host name only from --allow-host", async () => {
  await using server = await serve("--no-tokens", "--allow-host", "listed.example");
  async function statusFor(host: string): Promise<number> {
    const [response] = await once(get(`${server.url}/v1/nodes`, { headers: { host } }), "response");
    return response.resume().statusCode;
  }
  expect([await statusFor("listed.example"), await statusFor("other.example")]).toEqual([200, 403]);
});

test("`rollcall serve` prints its own token only on standard output, and refuses clients without it", async () => {
  const env = { ROLLCALL_BUS_PORT: `${await freePort()}`, LOG_LEVEL: "debug" };
  await using server = await ServiceProcess.start({ env });
  const { client, token } = printedLink(server.stdout);
  expect((await new HttpClient(server.url).ask("POST", "/v1/sessions")).status).toBe(401);
  await client.openSession();
  server.signal("SIGINT");
  expect(await server.ended()).toBe(0);
  expect(server.stderr).not.toContain(token);
});

test.each([
  [["serve", "--json"], {}, expect.stringMatching(/^[0-9a-f]{32}$/), 200],
  [["--json", "serve"], {}, expect.stringMatching(/^[0-9a-f]{32}$/), 200],
  [["serve", "--json", "--no-tokens"], {}, null, 200],
  [["serve", "--json"], { ROLLCALL_TOKEN: GIVEN }, null, 401],
])("rollcall %j with %j prints only a token that it has made", async (words, variables, token, status) => {
  const env = { ROLLCALL_BUS_PORT: `${await freePort()}`, ...variables };
  await using cli = new Cli([...words, "--port", "0"], env);
  await eventually(() => cli.stdout.endsWith("\n"));
  const printed = JSON.parse(cli.stdout);
  expect(printed).toMatchObject({
    token,
    pageUrl: `${printed.url}/${token === null ? "" : `#token=${printed.token}`}`,
  });
  const client = new HttpClient(printed.url, { authorization: `Bearer ${printed.token}` });
  expect((await client.get("/v1/nodes")).status).toBe(status);
});

test("`rollcall serve --no-tokens` refuses to ignore ROLLCALL_TOKEN", async () => {
  const env = { ROLLCALL_BUS_PORT: `${await freePort()}`, ROLLCALL_TOKEN: GIVEN };
  expect(await rollcall(["serve", "--port", "0", "--no-tokens"], env)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("Remove one of them"),
  });
});

test.each([
  ["ROLLCALL_NODE", "a/b"],
  ["ROLLCALL_PROBE_PORT", "none"],
])("an invalid %s also stops commands other than `rollcall serve`", async (name, value) => {
  const variables = { ROLLCALL_BUS_PORT: `${await freePort()}`, [name]: value };
  expect(await rollcall(["nodes"], variables)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(name),
  });
});
