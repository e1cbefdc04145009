// Needs: python3

import { type ChildProcess, spawn } from "node:child_process";
import { afterEach, expect, test } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { type Served, ServiceFixture } from "../../../support/http/service-fixture.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { killOnExit } from "../../../support/processes/kill-on-exit.ts";

const TOKEN = "a-given-token-of-the-test";
const running = new Set<ChildProcess>();

afterEach(() => {
  for (const child of running) child.kill("SIGKILL");
  running.clear();
});

class Python {
  output = "";
  exitCode: number | null = null;
  readonly #child: ChildProcess;

  constructor(url: string, ...words: readonly string[]) {
    const env = { ...process.env, PYTHONDONTWRITEBYTECODE: "1", ROLLCALL_TOKEN: TOKEN };
    this.#child = spawn("python3", ["examples/python-client/echo.py", "--url", url, ...words], { env });
    running.add(this.#child);
    killOnExit(this.#child);
    for (const stream of [this.#child.stdout, this.#child.stderr])
      stream?.on("data", (data: Buffer) => {
        this.output += data.toString();
      });
    this.#child.on("exit", (code) => {
      this.exitCode = code;
    });
  }

  async says(words: string): Promise<void> {
    await eventually(() => this.output.includes(words));
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }
}

function holder({ node }: Served, name: string): unknown {
  return node.names.whereis(name)?.meta;
}

test("the Python client can register a name, receive broadcasts and answer calls", async () => {
  await using fixture = await ServiceFixture.start();
  const here = await fixture.serve({ tokens: [{ scope: "write", token: TOKEN }] });
  const there = await fixture.serve();
  const python = new Python(here.service.url, "--ttl", "1", "py/1", "pythons");
  await python.says("ready");
  await eventually(() => holder(there, "py/1") !== undefined);
  expect(holder(there, "py/1")).toEqual({ language: "python" });
  await eventually(() => there.node.groups.count("pythons") === 1);
  there.node.groups.publish("pythons", { text: "hé" });
  await python.says("message {'text': 'hé'}");
  expect(await there.node.call({ name: "py/1" }, [1, null])).toEqual({ "you said": [1, null] });
  python.signal("SIGKILL");
  await eventually(() => holder(there, "py/1") === undefined);
  await eventually(() => there.node.groups.count("pythons") === 0);
});

test("the Python client releases its name on Ctrl-C, and reports a name that is taken", async () => {
  await using fixture = await ServiceFixture.start();
  const here = await fixture.serve();
  const python = new Python(here.service.url, "--ttl", "3600", "py/2", "pythons");
  await python.says("ready");
  const second = new Python(here.service.url, "py/2", "pythons");
  await second.says('refused: The name "py/2" is held by');
  await eventually(() => second.exitCode === 1);
  python.signal("SIGINT");
  await eventually(() => holder(here, "py/2") === undefined);
  await eventually(() => python.exitCode === 0);
});

test("the Python client is notified when the server ends its session", async () => {
  await using fixture = await ServiceFixture.start();
  const here = await fixture.serve();
  const python = new Python(here.service.url, "py/3", "pythons");
  await python.says("ready");
  // The program starts reading events only after it has printed that line.
  here.node.send({ name: "py/3" }, "are you there");
  await python.says("message are you there");
  await here.service.close({ deadlineMs: 5_000 });
  await python.says("ended");
  await eventually(() => python.exitCode === 0);
});

test("the Python client stops reconnecting when its session has expired", async () => {
  await using fixture = await ServiceFixture.start();
  const here = await fixture.serve();
  await using proxy = await TcpProxy.start(here.service.port);
  const python = new Python(`http://127.0.0.1:${proxy.port}`, "--ttl", "1", "py/4", "pythons");
  await python.says("ready");
  proxy.cut();
  await eventually(() => python.exitCode === 0);
  expect(python.output).not.toContain("ended");
});
