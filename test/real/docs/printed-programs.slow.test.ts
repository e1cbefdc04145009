// Needs: curl, jq, python3

import { readdirSync, readFileSync } from "node:fs";
import { cp, readFile, rename, symlink, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import type { Page } from "playwright-core";
import { beforeAll, expect, test } from "vitest";
import { openBrowser } from "../../support/browser/chromium.ts";
import { says, textOf, visit } from "../../support/browser/page-visit.ts";
import { codeOf, DocReader } from "../../support/docs/doc-reader.ts";
import { documentedSettings } from "../../support/docs/doc-samples.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../support/eventually.ts";
import { printedLink } from "../../support/http/http-client.ts";
import { freePort } from "../../support/network/free-port.ts";
import { PackedArchive } from "../../support/package/packed-archive.ts";
import type { OsProcess } from "../../support/processes/os-process.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { PostgresServer } from "../../support/servers/postgres-server.ts";

let archive: PackedArchive;
/** These pages have test files of their own, because they need the registry, a browser or many simulations. */
const followed = new Set([
  "docs/tutorial.md",
  "docs/guides/frameworks.md",
  "docs/guides/room-on-several-servers.md",
]);

beforeAll(async () => {
  archive = await PackedArchive.create();
  return () => archive.remove();
});

/** Defines the test of a page. It fails unless the steps use all code that the page prints. */
function follow(page: string, claim: string, steps: (reader: DocReader) => Promise<void>): void {
  followed.add(page);
  test(`${page}: ${claim}`, async () => {
    await using reader = await DocReader.open(archive, page);
    await steps(reader);
    expect(reader.unused).toEqual([]);
  });
}

async function ready(program: OsProcess, words: string): Promise<OsProcess> {
  await program.says(words);
  return program;
}

async function interrupt(program: OsProcess): Promise<void> {
  program.signal("SIGINT");
  expect(await program.ended(), program.output).toBe(0);
}

test("every introductory page with code has a test that runs it", () => {
  const guides = readdirSync("docs/guides").map((name) => `docs/guides/${name}`);
  const withCode = ["README.md", "docs/tutorial.md", "docs/deploy.md", ...guides].filter((page) =>
    Object.values(codeOf(readFileSync(page, "utf8"))).some((code) => code.length > 0),
  );
  expect([...followed].sort()).toEqual(withCode.sort());
});

follow("README.md", "another copy takes the name when the leader is killed", async (reader) => {
  await reader.save("app.mjs");
  const leader = await ready(reader.start("node app.mjs"), "leads");
  const others = await Promise.all([1, 2].map(() => ready(reader.start("node app.mjs"), "joined")));
  for (const { pid } of others) await leader.says(`PID ${pid} joined`);
  for (const { output } of others) expect(output).not.toContain("leads");
  await reader.run("kill -9", { PID: `${leader.pid}` });
  for (const copy of others) await copy.says("leads");
  const announced = others.flatMap(({ lines }) => lines.filter((line) => line.endsWith("leads")));
  expect(new Set(announced).size).toBe(1);
});

test("the README's program also compiles as TypeScript", async () => {
  await using reader = await DocReader.open(archive, "README.md");
  await reader.save("app.mjs");
  await cp(join(reader.folder, "app.mjs"), join(reader.folder, "app.mts"));
  await writeFile(join(reader.folder, "tsconfig.json"), JSON.stringify(documentedSettings()));
  const compiler = reader.shell(`npx tsc --noEmit --typeRoots ${resolve("node_modules/@types")}`);
  expect(await compiler.ended(), compiler.output).toBe(0);
});

/** Waits for the link that `rollcall serve` prints. */
async function linkOf(server: OsProcess): Promise<ReturnType<typeof printedLink>> {
  return printedLink((await ready(server, "npx rollcall demo --shop")).stdout);
}

async function openExample(name: string): Promise<DocReader> {
  const reader = await DocReader.open(archive, `examples/${name}/README.md`);
  await cp(`examples/${name}`, reader.folder, { recursive: true });
  return reader;
}

test("examples/worker-pool: a service answers, and a pool finishes its jobs", async () => {
  await using reader = await openExample("worker-pool");
  await callService(reader);
  await stopWorker(reader);
});

/** Two copies of the service answer a call, and both get a broadcast. */
async function callService(reader: DocReader): Promise<void> {
  const port = await freePort();
  // This is what `npm start` runs.
  const { client: page } = await linkOf(reader.shell(`npx rollcall serve --port ${port}`));
  const copies = await Promise.all([1, 2].map(() => ready(reader.start("node service.mjs"), "ready")));
  const isListed = async () => JSON.stringify((await page.get("/v1/groups")).body).includes("caches");
  await eventually(isListed);
  expect(await reader.run("node client.mjs")).toContain("an apple costs 12");
  for (const copy of copies) await copy.says("clearing apple");
  for (const copy of copies) expect(copy.output).not.toContain('"warn"');
  expect(JSON.stringify((await page.get("/v1/nodes")).body)).toMatch(/"name":"[^"]+-service-\w+"/);
  await Promise.all(copies.map(interrupt));
  await eventually(async () => !(await isListed()));
}

/** All jobs finish although a worker is stopped. */
async function stopWorker(reader: DocReader): Promise<void> {
  const start = () => ready(reader.start("node worker.mjs"), "ready");
  const workers = await Promise.all([start(), start()]);
  const submitted = reader.run("node submit.mjs");
  for (const worker of workers) await worker.says("resizing");
  await interrupt(workers[0]);
  expect((await submitted).match(/^small-\d+\.png$/gm)).toHaveLength(10);
  const begun = workers.flatMap(({ lines }) => lines.filter((line) => line.startsWith("resizing")));
  expect(begun.sort()).toEqual(Array.from({ length: 10 }, (_, index) => `resizing ${index}.png`));
}

test("the Python example of the HTTP API calls the example's service", async () => {
  await using reader = await openExample("worker-pool");
  const port = await freePort();
  const { token } = await linkOf(reader.shell(`npx rollcall serve --port ${port}`));
  await ready(reader.start("node service.mjs"), "ready");
  const [, code = ""] = /```python\n(.*?)```/s.exec(await readFile("docs/http.md", "utf8")) ?? [];
  await writeFile(join(reader.folder, "quote.py"), code.replace("4780", `${port}`));
  const python = reader.shell(`ROLLCALL_TOKEN=${token} python3 quote.py`);
  expect(await python.ended(), python.output).toBe(0);
  expect(python.stdout).toBe("12\n");
});

/** Keeps 16 reads under way. It answers a line of input once each of them has ended 20 more times. */
const LOAD = `const failures = [];
const counts = Array(16).fill(0);
counts.forEach(async (_, loop) => {
  for (;; counts[loop] += 1)
    await prices.quote("apple").then(
      (price) => price === 12 || failures.push(price),
      (error) => failures.push(error.message),
    );
});
process.stdin.on("data", async (line) => {
  const before = [...counts];
  while (counts.some((count, loop) => count < before[loop] + 20)) await new Promise(setImmediate);
  console.log(String(line).trim() + ":", JSON.stringify(failures));
});`;

/** Starts three copies of the example's service, and its client with a load in place of the single read. */
async function startUnderLoad(reader: DocReader) {
  const [head] = (await readFile(join(reader.folder, "client.mjs"), "utf8")).split("console.log(");
  await writeFile(join(reader.folder, "load.mjs"), head + LOAD);
  const start = () => ready(reader.start("node service.mjs"), "ready");
  const busHost = await start();
  const load = reader.shell("node load.mjs");
  const others = await Promise.all([start(), start()]);
  const expectNoFailedRead = async (step: string): Promise<void> => {
    load.type(step);
    await load.says(new RegExp(`${step}: .*\n`));
    expect(load.lines.at(-1)).toBe(`${step}: []`);
  };
  await expectNoFailedRead("started");
  return { busHost, others, start, expectNoFailedRead };
}

test("the example's service fails no read when instances are replaced or killed", async () => {
  await using reader = await openExample("worker-pool");
  const { busHost, others, start, expectNoFailedRead } = await startUnderLoad(reader);
  const replacements: OsProcess[] = [];
  for (const old of [busHost, ...others]) {
    old.signal("SIGTERM");
    expect(await old.ended(), old.output).toBe(0);
    replacements.push(await start());
    await expectNoFailedRead(`replaced ${old.pid}`);
  }
  await replacements[0]?.kill();
  await expectNoFailedRead("killed");
});

test("the example's service fails no read when the embedded bus host is killed", async () => {
  await using reader = await openExample("worker-pool");
  const { busHost, expectNoFailedRead } = await startUnderLoad(reader);
  await busHost.kill();
  await expectNoFailedRead("killed");
});

async function say(tab: Page, text: string): Promise<void> {
  await tab.fill("input", text);
  await tab.press("input", "Enter");
}

async function allShow(tabs: readonly Page[], where: string, expected: string | RegExp): Promise<void> {
  for (const tab of tabs) await says(tab, where, expected);
}

test("the chat of channels.md survives a killed node", async () => {
  await using reader = await DocReader.open(archive, "docs/channels.md");
  for (const port of [3001, 3002, 3003]) await reader.port(port);
  for (const file of ["server.mjs", "index.html", "page.js"]) await reader.save(file);
  await reader.run("npx esbuild");
  const serve = async (port: number) =>
    ready(reader.start("node server.mjs 3001", { 3001: `${await reader.port(port)}` }), "ready");
  await using browser = await openBrowser();
  const open = async (port: number, name: string) =>
    (await visit(browser, `http://127.0.0.1:${await reader.port(port)}/?name=${name}`)).page;

  const first = await serve(3001);
  const [ann, visitor] = await Promise.all([open(3001, "ann"), open(3001, "bob")]);
  await allShow([ann, visitor], "#online", "Online: ann, bob");
  await say(ann, "one");
  await allShow([ann, visitor], "#lines", "ann: one");
  await visitor.close();
  await says(ann, "#online", /^Online: ann$/);

  const others = await Promise.all([serve(3002), serve(3003)]);
  const [bob, cy] = await Promise.all([open(3002, "bob"), open(3003, "cy")]);
  await allShow([ann, bob, cy], "#online", "Online: ann, bob, cy");
  await say(cy, "two");
  await allShow([ann, bob, cy], "#lines", "cy: two");

  await first.kill();
  await says(ann, "#online", "Reconnecting…");
  await allShow([bob, cy], "#online", "Online: bob, cy");
  await say(bob, "three");
  await says(cy, "#lines", "bob: three");
  const restarted = await serve(3001);
  await says(ann, "#lines", "bob: three");

  await using nats = await NatsServer.start();
  for (const server of [restarted, ...others]) await interrupt(server);
  await allShow([ann, bob, cy], "#online", "Reconnecting…");
  reader.env["NATS_URL"] = nats.url;
  await Promise.all([3001, 3002, 3003].map(serve));
  await allShow([ann, bob, cy], "#online", "Online: ann, bob, cy");
  await say(ann, "four");
  await allShow([ann, bob, cy], "#lines", "ann: four");
  expect(await textOf(ann, "#lines")).toBe("ann: one cy: two bob: three ann: four");
  expect(await textOf(cy, "#lines")).toBe("cy: two bob: three ann: four");
});

test("the live page's first screen shows the chat of channels.md and the example's service", async () => {
  await using reader = await DocReader.open(archive, "docs/channels.md");
  for (const file of ["server.mjs", "index.html", "page.js"]) await reader.save(file);
  const service = await readFile("examples/worker-pool/service.mjs", "utf8");
  await writeFile(join(reader.folder, "service.mjs"), service.replace(/^.*SIGINT.*$/m, ""));
  await cp("examples/worker-pool/client.mjs", join(reader.folder, "client.mjs"));
  const [chatPort, pagePort] = [await reader.port(3001), await freePort()];
  const busHost = await ready(reader.shell("node service.mjs"), "ready");
  const [{ pageUrl }] = await Promise.all([
    linkOf(reader.shell(`npx rollcall serve --port ${pagePort}`)),
    reader.run("npx esbuild"),
    ready(reader.start("node server.mjs 3001"), "ready"),
  ]);
  expect(await reader.shell("node client.mjs").ended()).toBe(0);
  await using browser = await openBrowser();
  const { page: ann } = await visit(browser, `http://127.0.0.1:${chatPort}/?name=ann`);
  await say(ann, "hello");
  await says(ann, "#lines", "ann: hello");

  const { page, problems } = await visit(browser, pageUrl);
  await says(page, "#service-rows", /^prices 1 instance on \S+ 1 call 0 errors .*ms mean/);
  await says(page, "#client-rows", "room:lobby 1 message 1 client");
  for (const width of [1_440, 420]) {
    await page.setViewportSize({ width, height: 900 });
    const bottom = await page.evaluate(
      'document.querySelector("#client-card").getBoundingClientRect().bottom',
    );
    expect(bottom).toBeLessThan(900);
  }
  // This copy of the service has no signal handler.
  busHost.signal("SIGINT");
  await says(page, "#details", "went away");
  expect(await page.locator("#stage").getAttribute("data-tone")).toBe("good");
  expect(await page.locator("#timeline .bad, .node.down").count()).toBe(0);
  expect(problems).toEqual([]);
});

test("the jobs of examples/job-per-tenant spread out, and survive a kill", async () => {
  await using reader = await DocReader.open(archive, "examples/job-per-tenant/README.md");
  await cp("examples/job-per-tenant", reader.folder, { recursive: true });
  expect(await reader.run("node --test")).toMatch(/\bpass 1\b/);
  await reader.run("echo");
  const tenants = ["ant", "bee", "cat", "dog", "elk", "fox"];
  const jobsOf = ({ stdout }: OsProcess): string[] => {
    const running = new Set<string>();
    for (const [, verb, key = ""] of stdout.matchAll(/^(start|stop) (\w+)/gm))
      running[verb === "start" ? "add" : "delete"](key);
    return [...running];
  };
  const shareEvenly = (...servers: OsProcess[]) =>
    eventually(
      () =>
        servers.flatMap(jobsOf).sort().join() === tenants.join() &&
        servers.every((server) => jobsOf(server).length === tenants.length / servers.length),
      { what: () => servers.map(({ output }) => output).join("\n") },
    );
  const start = () => ready(reader.start("node main.mjs"), "ready");

  const first = await start();
  await shareEvenly(first);
  const [second, third] = await Promise.all([start(), start()]);
  await shareEvenly(first, second, third);
  const [moved] = jobsOf(second).sort();
  await reader.run("kill -9", { PID: `${first.pid}` });
  await shareEvenly(second, third);
  tenants.splice(-1, 1, "gnu");
  await writeFile(join(reader.folder, "tenants.json"), JSON.stringify(tenants));
  await shareEvenly(second, third);
  await interrupt(second);
  await shareEvenly(third);
  expect(third.stdout).toMatch(new RegExp(`start ${moved} after [1-9]`));
});

/** Saves the nightly job with the pattern that its page gives for trying it, and returns its path. */
async function saveJob(reader: DocReader): Promise<string> {
  await reader.save("job.mjs");
  const file = join(reader.folder, "job.mjs");
  await writeFile(file, (await readFile(file, "utf8")).replace('"0 2 * * *"', reader.command('"* ')));
  return file;
}

test("the nightly job of jobs.md repeats no tick when servers stop", async () => {
  await using reader = await DocReader.open(archive, "docs/jobs.md");
  await saveJob(reader);
  const all: OsProcess[] = [];
  const ticksOf = ({ stdout }: OsProcess) =>
    [...stdout.matchAll(/^report for (.+)\n/gm)].map(([, time = ""]) => Date.parse(time));
  const start = async () => all.push(await ready(reader.start("node job.mjs"), "ready"));
  /** Waits for a tick that is still to come, and returns the process that ran it. */
  const nextRunner = async (): Promise<OsProcess | undefined> => {
    const nowMs = Date.now();
    const find = () => all.find((each) => !each.hasEnded && ticksOf(each).some((tick) => tick > nowMs));
    await eventually(() => find() !== undefined, {
      what: () => all.map(({ output }) => output).join("\n"),
    });
    return find();
  };

  for (let count = 0; count < 3; count += 1) await start();
  for (let stops = 0; stops < 3; stops += 1) {
    const runner = await nextRunner();
    runner?.signal("SIGINT");
    expect(await runner?.ended()).toBe(0);
  }
  // Two ticks fall due while no server runs.
  const downUntilMs = Date.now() + 2_000;
  await eventually(() => Date.now() > downUntilMs);
  await start();
  await nextRunner();

  const ticks = all.flatMap(ticksOf);
  expect(ticks.length).toBeGreaterThan(4);
  expect(new Set(ticks).size).toBe(ticks.length);
});

test("a server of jobs.md starts and stays while the nightly job runs", async () => {
  await using reader = await DocReader.open(archive, "docs/jobs.md");
  const file = await saveJob(reader);
  // The report lasts until its server stops.
  const endless = '$&\n  console.log("sending");\n  await new Promise(() => {});';
  await writeFile(file, (await readFile(file, "utf8")).replace(/function sendReport\(.*\{/, endless));
  const first = await ready(reader.start("node job.mjs"), "sending");
  const second = await ready(reader.start("node job.mjs"), "ready");
  await first.kill();
  await second.says("sending");
  expect(second.output).not.toContain("TimeoutError");
});

test("the first object of objects.md keeps its state across servers and kills", async () => {
  const page = "docs/objects.md";
  await using reader = await DocReader.open(archive, page);
  const [code = ""] = codeOf(await readFile(page, "utf8")).files;
  await writeFile(join(reader.folder, "list.mjs"), code.replace("await node.drain();", ""));
  const add = async (length: number): Promise<OsProcess> => {
    const server = await ready(reader.shell("node list.mjs"), "'milk' ]");
    expect(server.lines).toContain(`${length}`);
    return server;
  };
  const servers = [await add(1), await add(2), await add(3)];
  await Promise.all(servers.map((server) => server.kill()));
  await add(4);
});

test("examples/chain-services passes on logins and errors, and survives a database restart", async () => {
  await using reader = await openExample("chain-services");
  await using postgres = await PostgresServer.start();
  Object.assign(reader.env, { DATABASE_URL: postgres.url, LOG_LEVEL: "info" });
  await writeFile(join(reader.folder, "package.json"), '{ "type": "module" }');
  await postgres.ask(await readFile(join(reader.folder, "schema.sql"), "utf8"));
  await reader.run("npx tsc");
  // On a busy machine, a call through four cold processes can outlast the example's timeouts.
  const edit = async (name: string, from: string, to: string) => {
    const code = await readFile(join(reader.folder, name), "utf8");
    expect(code).toContain(from);
    await writeFile(join(reader.folder, name), code.replace(from, to));
  };
  const patient = `{ ...optionsFromEnvironment(), limits: { callMs: ${WAIT_TIMEOUT_MS} } }`;
  for (const name of ["buy.ts", "server.ts"]) await edit(name, "optionsFromEnvironment()", patient);
  await edit("shop.ts", "connectionTimeoutMillis: 2_000", `connectionTimeoutMillis: ${WAIT_TIMEOUT_MS}`);
  const servers = await Promise.all(
    ["checkout", "orders", "stock"].map((name) =>
      ready(reader.start(`npx tsx server.ts ${name}`), "started"),
    ),
  );
  const allReady = () =>
    eventually(() =>
      servers.every(({ output }) => output.lastIndexOf("is ready") > output.lastIndexOf("not ready")),
    );
  await allReady();
  expect(await reader.run("npx tsx buy.ts wrong-token")).toContain("please log in");
  expect(await reader.run("npx tsx buy.ts ann-token")).toContain("ann pays 36");

  await postgres.stop();
  for (const server of servers) await server.says("not ready");
  await postgres.run();
  await allReady();
  expect(await reader.run("npx tsx buy.ts ann-token")).toContain("only 2 left");
  await Promise.all(servers.map(interrupt));
});

/** Saves the code block of another page whose first line names this file. */
async function saveFrom(page: string, name: string, reader: DocReader): Promise<void> {
  const code = codeOf(await readFile(page, "utf8")).files.find((file) => file.startsWith(`// ${name}`));
  if (code === undefined) throw new Error(`${page} has no code for ${name}.`);
  await writeFile(join(reader.folder, name), code);
}

test("the plain test in the testing guide passes and exits", async () => {
  await using reader = await DocReader.open(archive, "docs/testing.md");
  await reader.save("printer.test.mjs");
  const run = reader.shell("node --test printer.test.mjs");
  expect(await run.ended(), run.output).toBe(0);
  expect(run.output).toMatch(/\bpass 1\b/);
});

follow(
  "docs/deploy.md",
  "the example serves requests and health probes, and drains on SIGINT or SIGTERM",
  async (reader) => {
    await saveFrom("docs/stopping.md", "app.mjs", reader);
    await reader.run("npx esbuild");
    reader.env["PROBE_PORT"] = "0";
    const deploy = async (file: string, signal: NodeJS.Signals): Promise<void> => {
      const port = await freePort();
      const app = await ready(reader.shell(`PORT=${port} node ${file}`), "ready http");
      const url = `${/^ready (\S+)/m.exec(app.stdout)?.[1]}`;
      const readiness = async () => (await fetch(new URL("/readyz", url))).status;
      await eventually(async () => (await readiness()) === 200);
      expect(await (await fetch(`http://127.0.0.1:${port}`)).text()).toBe("hello");
      app.signal(signal);
      await eventually(async () => (await readiness()) === 503);
      await app.says("drained");
      expect(await app.ended()).toBe(0);
    };
    await Promise.all([deploy("app.mjs", "SIGINT"), deploy("bundle.mjs", "SIGTERM")]);
  },
);

test("a bundle runs the deploy guide's strict singleton on JetStream", async () => {
  const page = "docs/deploy.md";
  await using nats = await NatsServer.start({ jetstream: true });
  await using reader = await DocReader.open(archive, page);
  const [job] = /node\.singleton\([^`]+/.exec(await readFile(page, "utf8")) ?? [];
  const program = `import { optionsFromEnvironment, startNode } from "rollcall";
    const node = await startNode(optionsFromEnvironment());
    const startBilling = () => console.log("billing runs");
    ${job}`;
  await writeFile(join(reader.folder, "app.mjs"), program);
  await reader.run("npx esbuild");
  await rename(join(reader.folder, "node_modules"), join(reader.folder, "unused"));
  await reader.shell(`NATS_URL=${nats.url} ROLLCALL_LEASES=jetstream node bundle.mjs`).says("billing runs");
});

/** Hosts the type that the backup guide refers to. It answers each line of input with the list. */
const LISTS = `import { defineObject, fileObjects, optionsFromEnvironment, startNode } from "rollcall";
const List = defineObject("list", {
  state: () => ({ todos: [] }),
  calls: { add: (self, title) => self.state.todos.push(title) },
  reads: { todos: (state) => state.todos },
});
const node = await startNode(optionsFromEnvironment());
node.host(List, { store: fileObjects("./states") });
await node.object(List, "home").add("milk");
process.stdin.on("data", async (line) =>
  console.log(String(line).trim() + ":", JSON.stringify(await node.object(List, "home").todos())));
console.log("ready");`;

test("the backup of object-stores.md restores an edited object state", async () => {
  await using reader = await DocReader.open(archive, "docs/object-stores.md");
  await writeFile(join(reader.folder, "lists.mjs"), LISTS);
  const host = await ready(reader.shell("node lists.mjs"), "ready");
  await reader.run("npx rollcall states export");
  await reader.run("npx rollcall states show");
  host.type("edited");
  await host.says("edited: []");
  await reader.run("npx rollcall states import");
  host.type("restored");
  await host.says('restored: ["milk"]');
});

test("with the recipe for hot reload, Vite runs an edited object, service and channel", async () => {
  await using reader = await DocReader.open(archive, "docs/guides/frameworks.md");
  await reader.save("cluster.mjs");
  await cp("test/real/hot-reload", reader.folder, { recursive: true });
  await symlink(resolve("node_modules/vite"), join(reader.folder, "node_modules/vite"));
  const program = reader.shell("node vite.mjs");
  expect(await program.ended(), program.output).toBe(0);
  expect(program.lines.filter((line) => line.startsWith("answers"))).toEqual([
    "answers first 1, first, first",
    "answers second 2, second, second",
  ]);
  expect(program.output).not.toContain("two different definitions");
});

test("`rollcall doctor` on the troubleshooting page checks the bus", async () => {
  await using reader = await DocReader.open(archive, "docs/troubleshooting.md");
  expect(await reader.run("npx rollcall doctor")).toContain("embedded bus");
});
