// Needs: curl

import { readFileSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { codeOf, DocReader } from "../../support/docs/doc-reader.ts";
import { eventually } from "../../support/eventually.ts";
import { PackedArchive } from "../../support/package/packed-archive.ts";
import type { OsProcess } from "../../support/processes/os-process.ts";
import { PostgresServer } from "../../support/servers/postgres-server.ts";

const PAGE = "docs/tutorial.md";
const TEXT = readFileSync(PAGE, "utf8");
const PORTS = [3001, 3002] as const;
type Port = (typeof PORTS)[number];

/** The reader's terminals. Ports are those that the page prints. */
class Terminals {
  readonly reader: DocReader;
  readonly #gateways = new Map<Port, OsProcess>();
  readonly #devices = new Map<number, OsProcess>();
  readonly #added = new Set<string>();

  constructor(reader: DocReader) {
    this.reader = reader;
  }

  get unused(): readonly string[] {
    return this.reader.unused.filter((code) => !this.#added.has(code));
  }

  gateway(port: Port): OsProcess {
    return this.#gateways.get(port) ?? expect.unreachable(`gateway ${port}`);
  }

  device(id: number): OsProcess {
    return this.#devices.get(id) ?? expect.unreachable(`device ${id}`);
  }

  block(start: string): string {
    const code = codeOf(TEXT).files.find((file) => file.startsWith(start)) ?? expect.unreachable(start);
    this.#added.add(code);
    return code;
  }

  /** Adds a step's code to the end of the gateway, and stops the gateways that run. */
  async addStep(step: string): Promise<void> {
    await appendFile(join(this.reader.folder, "gateway.mjs"), this.block(`// gateway.mjs: ${step}`));
    await Promise.all(PORTS.map((port) => this.stop(port)));
  }

  export(variable: string): void {
    const [, value = ""] = this.reader.command(`export ${variable}=`).split("=");
    this.reader.env[variable] = value.replaceAll('"', "");
  }

  async start(port: Port): Promise<void> {
    this.#gateways.set(port, this.reader.start(`node gateway.mjs ${port}`));
    await this.gateway(port).says(/ready, PID \d+\n/);
  }

  /** Starts the gateways in turn, so that the first gets all devices and the job. */
  async startBoth(): Promise<void> {
    const devices = [...this.#devices.values()].filter(({ hasEnded }) => !hasEnded);
    const counts = devices.map(({ lines }) => lines.length);
    await this.start(3001);
    await eventually(() => devices.every(({ lines }, index) => lines.length > (counts[index] ?? 0)));
    await this.start(3002);
  }

  async stop(port: Port): Promise<void> {
    const gateway = this.gateway(port);
    gateway.signal("SIGINT");
    expect(await gateway.ended(), gateway.output).toBe(0);
  }

  async kill(port: Port): Promise<void> {
    const [, PID = ""] = /ready, PID (\d+)/.exec(this.gateway(port).stdout) ?? [];
    await this.reader.run("kill -9", { PID });
    await this.gateway(port).ended();
  }

  async connect(id: number, port: Port): Promise<void> {
    this.#devices.set(id, this.reader.start(`node device.mjs oslo ${id} ${port}`));
    await this.device(id).says(`connected to ${await this.reader.port(port)}`);
  }

  /** Sends a request that the page does not print. */
  async request(port: Port, method: string, path: string): Promise<string> {
    const url = `http://127.0.0.1:${await this.reader.port(port)}${path}`;
    return (await (await fetch(url, { method, headers: { connection: "close" } })).text()).trim();
  }

  /** Waits until the answer is as expected. A gateway learns of a connection a moment after the device does. */
  async answers(port: Port, method: string, path: string, expected: string): Promise<void> {
    let answer = "";
    const isExpected = async () => {
      answer = await this.request(port, method, path);
      return answer === expected;
    };
    await eventually(isExpected, { what: () => `${path}: ${answer}\n${this.gateway(port).output}` });
  }

  async list(online: string, ports: readonly Port[] = PORTS): Promise<void> {
    for (const port of ports) await this.answers(port, "GET", "/online", online);
  }

  /** Runs the block of commands that has this text, and compares their output with the block after it. */
  async runBlock(text: string): Promise<void> {
    const blocks = [...TEXT.matchAll(/```sh\n([^`]*)```\n\n```text\n([^`]*)```/g)];
    const [, commands = "", printed] = blocks.find(([, code]) => code?.includes(text)) ?? [];
    let output = "";
    for (const command of commands.trim().split("\n")) {
      const program = this.reader.start(command);
      expect(await program.ended(), program.output).toBe(0);
      output += program.stdout;
    }
    expect(output).toBe(printed);
  }
}

test("the tutorial's gateway works at each step, and through a kill and a deploy", async ({
  onTestFinished,
}) => {
  await using postgres = await PostgresServer.start();
  const archive = await PackedArchive.create();
  onTestFinished(() => archive.remove());
  await using reader = await DocReader.open(archive, PAGE);
  // The test harness has already done both steps, without a registry.
  reader.command("npm init -y");
  reader.command(`npm install ./rollcall-${manifest.version}.tgz `);
  for (const port of [...PORTS, 4222]) await reader.port(port);

  const terminals = new Terminals(reader);
  await callDevice(terminals);
  await reachSite(terminals);
  await listOnline(terminals);
  await keepCommand(terminals, postgres);
  await billOnce(terminals, postgres);
  await runNightly(terminals, postgres);
  await crashAndDeploy(terminals);
  expect(terminals.unused).toEqual([]);
});

async function callDevice(terminals: Terminals): Promise<void> {
  for (const file of ["gateway.mjs", "device.mjs"]) await terminals.reader.save(file);
  await terminals.startBoth();
  await terminals.connect(7, 3001);
  await terminals.answers(3002, "POST", "/devices/7/hello", "7 did hello");
  await terminals.runBlock("/devices/7/ping");
}

async function reachSite(terminals: Terminals): Promise<void> {
  await terminals.addStep("sites");
  await terminals.startBoth();
  await terminals.connect(8, 3002);
  await terminals.answers(3001, "POST", "/sites/oslo/hello", "sent to 2 devices");
  await terminals.runBlock("/sites/oslo/reboot");
  for (const id of [7, 8]) await terminals.device(id).says("got reboot");
  for (const port of PORTS) await terminals.gateway(port).says("AbortError");
  expect(await terminals.request(3001, "POST", "/devices/8/ping")).toBe("8 did ping");
}

async function listOnline(terminals: Terminals): Promise<void> {
  await terminals.addStep("online");
  await terminals.startBoth();
  await terminals.list("device:7 device:8");
  const replaced = terminals.device(7);
  await terminals.connect(7, 3002);
  expect(await replaced.ended()).toBe(0);
  expect(replaced.lines.at(-1)).toBe("replaced");
  await terminals.runBlock("/online");
  expect(await terminals.request(3001, "POST", "/devices/7/ping")).toBe("7 did ping");

  await terminals.device(8).kill();
  for (const port of PORTS) {
    await terminals.gateway(port).says("device:8 is offline");
    expect(terminals.gateway(port).output).not.toContain("device:7 is offline");
  }
  await terminals.list("device:7");
}

async function keepCommand(terminals: Terminals, postgres: PostgresServer): Promise<void> {
  const { reader } = terminals;
  await terminals.addStep("outbox");
  await reader.start("nats-server --").says("Server is ready");
  for (const variable of ["NATS_URL", "DATABASE_URL", "ROLLCALL_LEASES"]) terminals.export(variable);
  reader.env["NATS_URL"] = reader.env["NATS_URL"]?.replace("4222", `${await reader.port(4222)}`);
  reader.env["DATABASE_URL"] = postgres.url;
  await terminals.startBoth();
  await terminals.runBlock("/outbox/8/update");

  await Promise.all(PORTS.map((port) => terminals.kill(port)));
  await terminals.startBoth();
  await terminals.connect(8, 3002);
  await terminals.device(8).says("got update");
}

async function billOnce(terminals: Terminals, postgres: PostgresServer): Promise<void> {
  const readBills = () => postgres.ask("SELECT cents, xmin::text AS version FROM bills");
  await postgres.ask(terminals.block("CREATE TABLE bills"));
  await terminals.addStep("bills");
  await terminals.startBoth();
  const frozen = terminals.gateway(3001);
  const stale = terminals.reader.start("curl -X POST http://127.0.0.1:3001/bills");
  const sleeping = "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
  await eventually(async () => (await postgres.ask(sleeping)).length > 0);
  frozen.signal("SIGSTOP");
  await terminals.runBlock("3002/bills");
  const bills = await readBills();
  expect(bills).toMatchObject([{ cents: 1200 }]);

  frozen.signal("SIGCONT");
  await stale.ended();
  expect(stale.stdout).toBe("LeaseLostError\n");
  // Any write would have changed the row's version.
  expect(await readBills()).toEqual(bills);
  await terminals.list("device:7 device:8");
}

async function runNightly(terminals: Terminals, postgres: PostgresServer): Promise<void> {
  await terminals.addStep("nightly");
  terminals.export("SCHEDULE");
  await terminals.startBoth();
  await terminals.gateway(3001).says(/nightly: billed\n.*nightly: already billed/s);
  expect(terminals.gateway(3002).output).not.toContain("nightly:");
  // Midnight may have passed since the run.
  const recent = "SELECT cents FROM bills WHERE (now() AT TIME ZONE 'UTC')::date - day IN (1, 2)";
  expect(await postgres.ask(recent)).toContainEqual({ cents: 1200 });
}

async function crashAndDeploy(terminals: Terminals): Promise<void> {
  const sent: string[] = [];
  const send = async (port: Port): Promise<void> => {
    const command = `command-${sent.length}`;
    sent.push(command);
    for (const id of [7, 8])
      expect(await terminals.request(port, "POST", `/outbox/${id}/${command}`)).toBe("saved");
  };
  /** Checks the online list, the commands and the job, while only this gateway runs. */
  const expectToServe = async (port: Port): Promise<void> => {
    const gateway = terminals.gateway(port);
    await gateway.says("nightly: already billed");
    await terminals.list("device:7 device:8", [port]);
    await send(port);
    for (const id of [7, 8]) {
      await terminals.device(id).says(`got ${sent.at(-1)}\n`);
      // A command may arrive twice.
      expect([...new Set(terminals.device(id).stdout.match(/command-\d+/g))]).toEqual(sent);
    }
  };

  await send(3001);
  await terminals.kill(3001);
  await expectToServe(3002);
  await terminals.start(3001);

  for (const [old, other] of [
    [3002, 3001],
    [3001, 3002],
  ] as const) {
    const sending = eventually(async () => {
      await send(other);
      return terminals.gateway(old).hasEnded;
    });
    await Promise.all([terminals.stop(old), sending]);
    await expectToServe(other);
    await terminals.start(old);
  }
  await terminals.list("device:7 device:8");
}
