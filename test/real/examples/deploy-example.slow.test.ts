import { execFile, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { Agent, request } from "node:http";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse, parseAllDocuments, stringify } from "yaml";
import { Programs } from "../../support/docs/sample-runner.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { describeWith } from "../../support/optional.ts";
import { OsProcess } from "../../support/processes/os-process.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const FOLDER = "examples/deploy";
const read = (file: string): string => readFileSync(`${FOLDER}/${file}`, "utf8");
const run = promisify(execFile);

/** A node needs up to 2.5 s to stop after the deadline of its drain, and the program then has to exit. */
const EXIT_MS = 5_000;

type Variables = Readonly<Record<string, string>>;

interface Pod {
  readonly terminationGracePeriodSeconds: number;
  readonly volumes: readonly { name: string; emptyDir?: { sizeLimit?: string } }[];
  readonly containers: readonly [
    Record<`${"startup" | "liveness" | "readiness"}Probe`, { httpGet: { path: string; port: string } }> & {
      readonly env: readonly { name: string; value: string }[];
      readonly volumeMounts: readonly { name: string; mountPath: string }[];
      readonly ports: readonly { name: string; containerPort: number }[];
    },
  ];
}

const template = parseAllDocuments(read("kubernetes.yaml"))[0]?.toJS().spec.template;
const pod: Pod = template.spec;
const [container] = pod.containers;
const podVariables: Variables = Object.fromEntries(container.env.map(({ name, value }) => [name, value]));
const probes = [container.startupProbe, container.livenessProbe, container.readinessProbe].map(
  ({ httpGet }) => httpGet,
);

const dashboard: {
  panels: { targets: { expr: string }[] }[];
  templating: { list: { query: string }[] };
} = JSON.parse(read("dashboard.json"));
const panelQueries = dashboard.panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
const alertQueries = (parse(read("alerts.yaml")).groups[0].rules as { expr: string }[]).map(
  ({ expr }) => expr,
);

test("the deployment's grace periods exceed the longest possible shutdown", () => {
  const stopMs = ({ LINGER_MS, CLOSE_MS, DRAIN_MS }: Variables): number =>
    Number(LINGER_MS) + Number(CLOSE_MS) + Number(DRAIN_MS) + EXIT_MS;
  expect(pod.terminationGracePeriodSeconds * 1_000).toBeGreaterThanOrEqual(stopMs(podVariables));
  const { environment, stop_grace_period: grace } = parse(read("compose.yaml")).services.app;
  expect(Number(/^(\d+)s$/.exec(grace)?.[1]) * 1_000).toBeGreaterThanOrEqual(stopMs(environment));
});

test("all deployment files use the same health probe port", () => {
  const port = Number(podVariables["PROBE_PORT"]);
  for (const probe of probes)
    expect(container.ports.find(({ name }) => name === probe.port)?.containerPort).toBe(port);
  expect(template.metadata.annotations["prometheus.io/port"]).toBe(`${port}`);
  expect(parse(read("prometheus.yaml")).scrape_configs[0].dns_sd_configs[0].port).toBe(port);
  expect(read("Dockerfile")).toContain(`:${port}/readyz`);
  expect(read("app.mjs")).toContain(`env.PROBE_PORT || ${port}`);
  for (const name of Object.keys(podVariables))
    if (!/^(ROLLCALL|NATS)_/.test(name)) expect(read("app.mjs")).toContain(`env.${name} `);
});

test("the example Kubernetes pod has a size-limited /tmp for importing object states", () => {
  const mount = container.volumeMounts.find(({ mountPath }) => mountPath === "/tmp");
  expect(pod.volumes.find(({ name }) => name === mount?.name)?.emptyDir?.sizeLimit).toBeDefined();
});

/** Sends a POST on the agent's kept-alive connection. Resolves with the status and the `Connection` header. */
function post(port: string | undefined, agent: Agent): Promise<string> {
  return new Promise((resolve, reject) => {
    request({ host: "127.0.0.1", port, path: "/kept", method: "POST", agent }, (response) =>
      response.resume().on("end", () => resolve(`${response.statusCode} ${response.headers.connection}`)),
    )
      .on("error", reject)
      .end();
  });
}

describe("the example program", () => {
  let nats: NatsServer;
  const running: OsProcess[] = [];
  let first: Awaited<ReturnType<typeof start>>;
  let second: typeof first;

  /** Starts it with the pod's variables, but on loopback. */
  async function start(changes: Variables = {}) {
    const local = { NATS_URL: nats.url, HOST: "127.0.0.1", PORT: "0", PROBE_PORT: "0", LINGER_MS: "2000" };
    const app = new OsProcess([`${FOLDER}/app.mjs`], { env: { ...podVariables, ...local, ...changes } });
    running.push(app);
    await app.says(/probes at \S+\n/);
    const [, port, probeUrl] = /port (\d+), with probes at (\S+)/.exec(app.stdout) ?? [];
    return {
      app,
      port,
      probe: (path: string) => fetch(probeUrl + path),
      add: async (key: string) => (await fetch(`http://127.0.0.1:${port}/${key}`, { method: "POST" })).text(),
    };
  }

  beforeAll(async () => {
    nats = await NatsServer.start();
    [first, second] = await Promise.all([start(), start()]);
  });

  afterAll(async () => {
    for (const app of running) await app.kill();
    await nats?.[Symbol.asyncDispose]();
  });

  test("the deployment example exposes every metric that its dashboard and alert rules use", async () => {
    const metrics = await (await second.probe(template.metadata.annotations["prometheus.io/path"])).text();
    const existing = [...metrics.matchAll(/^# TYPE (\S+) (\S+)$/gm)].flatMap(([, name, type]) =>
      type === "histogram" ? ["bucket", "sum", "count"].map((ending) => `${name}_${ending}`) : name,
    );
    const queries = [
      ...panelQueries,
      ...alertQueries,
      ...dashboard.templating.list.map(({ query }) => query),
    ];
    const named = new Set(queries.flatMap((query) => query.match(/\brollcall_\w+/g) ?? []));
    expect(named.size).toBeGreaterThan(10);
    expect([...named].filter((name) => !existing.includes(name))).toEqual([]);
    const selected = queries.flatMap((query) => [...query.matchAll(/(rollcall_\w+)\{[^}]*?(\w+="\w+")/g)]);
    expect(selected.length).toBeGreaterThan(3);
    for (const [, name, label] of selected) expect(metrics).toContain(`\n${name}{${label}} `);
  });

  test("the deployment example warns if DATABASE_URL is not set", async () => {
    await eventually(() => second.app.output.includes("DATABASE_URL is not set"));
  });

  test("the deployment example fails its readiness check but passes liveness if DATABASE_URL is wrong", async () => {
    const DATABASE_URL = `postgres://nobody@127.0.0.1:${await freePort()}/counters`;
    const { app, probe } = await start({ ROLLCALL_CLUSTER: "broken", DATABASE_URL, LINGER_MS: "0" });
    const readiness = await probe(container.readinessProbe.httpGet.path);
    expect([readiness.status, await readiness.text()]).toEqual([503, expect.stringContaining("store")]);
    expect((await probe(container.livenessProbe.httpGet.path)).status).toBe(200);
    app.signal("SIGTERM");
    expect(await app.ended()).toBe(0);
  });

  describeWith("promtool", "the example program's metrics", (promtool) => {
    test("the deployment example's metrics pass promtool's checks", async () => {
      await second.add("linted");
      const input = await (await second.probe("/metrics")).text();
      const { status, stderr } = spawnSync(promtool, ["check", "metrics"], { input, encoding: "utf8" });
      expect([status, stderr]).toEqual([0, ""]);
    });
  });

  test("the deployment example answers probes, and drains on SIGTERM without cutting a connection", async () => {
    for (const { path } of probes) expect((await first.probe(path)).status).toBe(200);
    const keys = Array.from({ length: 20 }, (_, index) => `key-${index}`);
    const addAll = async (to: typeof first) => new Set(await Promise.all(keys.map(to.add)));
    expect(await addAll(first)).toEqual(new Set(["1\n"]));
    const [busy, idle] = [new Agent({ keepAlive: true }), new Agent({ keepAlive: true })];
    for (const agent of [busy, idle]) expect(await post(first.port, agent)).toBe("200 keep-alive");
    first.app.signal("SIGTERM");
    await eventually(async () => (await first.probe(container.readinessProbe.httpGet.path)).status === 503);
    expect((await first.probe(container.livenessProbe.httpGet.path)).status).toBe(200);
    expect(await addAll(first)).toEqual(new Set(["2\n"]));
    expect(await post(first.port, busy)).toBe("200 close");
    // The port closes after the linger time, but a connection that was idle until then still gets its answer.
    const isRefused = (): Promise<boolean> =>
      post(first.port, new Agent()).then(
        () => false,
        () => true,
      );
    await eventually(isRefused);
    expect(await post(first.port, idle)).toBe("200 close");
    expect(await first.app.ended()).toBe(0);
    // There is no store, so the counts survive only if they were handed over.
    expect(await addAll(second)).toEqual(new Set(["3\n"]));
  });
});

describeWith("docker-compose", "the Compose file", (command) => {
  test("the example's Docker Compose file is valid", async () => {
    const { stdout, stderr } = await run(command, [
      "--file",
      `${FOLDER}/compose.yaml`,
      "config",
      "--services",
    ]);
    expect([stdout.trim().split("\n").sort(), stderr]).toEqual([
      ["app", "nats", "postgres", "prometheus"],
      "",
    ]);
  });
});

describeWith("promtool", "the files for Prometheus", (promtool) => {
  test("the example's Prometheus configuration, alert rules and dashboard queries are valid", async ({
    onTestFinished,
  }) => {
    const { stdout } = await run(promtool, ["check", "config", `${FOLDER}/prometheus.yaml`]);
    expect(stdout).toContain(`${alertQueries.length} rules found`);
    const programs = new Programs("deploy");
    onTestFinished(() => programs.end());
    const rules = panelQueries.map((query, index) => ({
      record: `panel_${index}`,
      expr: query.replaceAll("$__rate_interval", "1m").replaceAll(/\$\w+/g, ".*"),
    }));
    const file = programs.write("panels.yaml", stringify({ groups: [{ name: "panels", rules }] }));
    expect((await run(promtool, ["check", "rules", file])).stdout).toContain(`${rules.length} rules found`);
  });
});
