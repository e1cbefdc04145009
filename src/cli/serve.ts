import { type ProbeAddress, parseTokens, type Service, type ServiceOptions, startService } from "../http.ts";
import { type ClusterNode, InvalidArgumentError } from "../index.ts";
import { invalidSetting } from "../kernel/errors/errors.ts";
import { countdown, pause, untilAborted } from "../kernel/time/clock.ts";
import { realClock } from "../kernel/time/real-clock.ts";
import { type Environment, readEnvironment } from "./environment.ts";
import { CommandError, EXIT } from "./exit-codes.ts";
import { Interrupts } from "./interrupts.ts";
import { loggerOf, openNode } from "./open-node.ts";
import type { CommonFlags } from "./run-in-cluster.ts";

/** Same as the service's default. */
const PROBE_PORT = 4_790;

interface ServeFlags extends CommonFlags {
  readonly host: string;
  readonly port: number;
  readonly probeHost?: string;
  readonly probePort?: string;
  /** False with `--no-tokens`. */
  readonly tokens: boolean;
  readonly allowHost?: readonly string[];
  readonly allowOrigin?: readonly string[];
  readonly scopes?: readonly string[];
  readonly keepAliveMs: number;
  readonly lingerMs: number;
  readonly deadlineMs: number;
}

/** @returns the exit code */
export async function serve(flags: ServeFlags): Promise<number> {
  const environment = readEnvironment(process.env, flags);
  const interrupts = new Interrupts();
  const { signal } = interrupts;
  let started: Started;
  try {
    started = await start(environment, flags, signal);
  } catch (error) {
    // Shutdown was requested during startup, so this is a successful exit whatever the error.
    if (signal.aborted) return EXIT.ok;
    throw error;
  }
  const { node, service } = started;
  if (flags.json) printJson(service, node);
  else printWelcome(service, node, environment, flags);
  await Promise.race([node.closed, untilAborted(signal)]);
  if (interrupts.exitCode === undefined) {
    await service.close();
    const { error } = await node.closed;
    throw error ?? new CommandError(EXIT.failed, "The node has stopped.");
  }
  await shutDown(service, node, flags, interrupts);
  return EXIT.ok;
}

interface Started {
  readonly node: ClusterNode;
  readonly service: Service;
}

/** Starts the node and the service. If the signal aborts during startup, cleans up and rejects. A later abort is left to `shutDown`. */
async function start(environment: Environment, flags: ServeFlags, signal: AbortSignal): Promise<Started> {
  const tokens = tokensOf(environment, flags);
  const starting = new AbortController();
  const giveUp = (): void => starting.abort(signal.reason);
  signal.addEventListener("abort", giveUp, { once: true });
  try {
    const node = await openNode(environment, { holdsNames: true, signal: starting.signal });
    try {
      const service = await startService(node, {
        host: flags.host,
        port: flags.port,
        tokens,
        hosts: flags.allowHost,
        origins: flags.allowOrigin,
        scopes: flags.scopes,
        probes: probesOf(environment),
        limits: { keepAliveMs: flags.keepAliveMs },
        processMetrics: true,
        logger: loggerOf(environment),
      });
      if (!signal.aborted) return { node, service };
      await service.close();
      throw signal.reason;
    } catch (error) {
      await node.stop();
      throw explainListenError(error, flags, environment);
    }
  } finally {
    signal.removeEventListener("abort", giveUp);
  }
}

/** Shuts down gracefully: reports not ready, keeps serving for a while, closes the service, then drains and stops the node. */
async function shutDown(
  service: Service,
  node: ClusterNode,
  flags: ServeFlags,
  interrupts: Interrupts,
): Promise<void> {
  const restMs = countdown(realClock, flags.deadlineMs);
  const leftMs = (): number => Math.max(1, restMs());
  // Do not linger on Ctrl-C, where a person is waiting. Under a service manager, load balancers need time to notice.
  const lingerMs = interrupts.caught === "SIGINT" ? 0 : Math.min(flags.lingerMs, flags.deadlineMs / 2);
  service.leave({ deadlineMs: lingerMs });
  await pause(realClock, lingerMs);
  await service.close({ deadlineMs: leftMs() / 2 });
  await node.drain({ deadlineMs: leftMs() });
}

function tokensOf({ token }: Environment, flags: ServeFlags): ServiceOptions["tokens"] {
  if (token === undefined) return flags.tokens ? undefined : false;
  if (!flags.tokens)
    throw new CommandError(
      EXIT.usage,
      "ROLLCALL_TOKEN is set, but --no-tokens would ignore it. Remove one of them.",
    );
  try {
    return parseTokens(token);
  } catch (error) {
    if (error instanceof InvalidArgumentError) throw invalidSetting("ROLLCALL_TOKEN", token, error.expected);
    throw error;
  }
}

function probesOf({ probeHost: host, probePort: port }: Environment): ProbeAddress | undefined {
  return host === undefined && port === undefined ? undefined : { host, port: port ?? PROBE_PORT };
}

/** What Node adds to an error of `listen`, or of the name lookup before it. */
interface ListenError extends NodeJS.ErrnoException {
  readonly address?: string;
  readonly hostname?: string;
  readonly port?: number;
}

function explainListenError(error: unknown, flags: ServeFlags, environment: Environment): unknown {
  const { code, address, hostname = address, port: failedPort } = error as ListenError;
  const probes = probesOf(environment);
  const isProbes =
    probes !== undefined &&
    ((failedPort !== undefined && failedPort !== flags.port) ||
      (hostname === probes.host && probes.host !== undefined && probes.host !== flags.host));
  const host = isProbes ? (probes.host ?? flags.host) : flags.host;
  const port = isProbes ? probes.port : flags.port;
  const prefix = isProbes ? "--probe-" : "--";
  if (code === "EADDRINUSE")
    return new CommandError(
      EXIT.failed,
      `Port ${port} on ${host} is already in use. Choose another one with ${prefix}port.`,
    );
  if (code === "EACCES" || code === "EADDRNOTAVAIL" || code === "ENOTFOUND")
    return new CommandError(
      EXIT.failed,
      `Cannot listen on ${host} port ${port} (${code}). Check ${prefix}host and ${prefix}port.`,
    );
  return error;
}

function printJson({ pageUrl, probes, token, url }: Service, node: ClusterNode): void {
  const addresses = { url, pageUrl, probesUrl: probes?.url ?? null };
  const started = { node: node.name, cluster: node.cluster, ...addresses, token: token ?? null };
  process.stdout.write(`${JSON.stringify(started)}\n`);
}

/** Prints the startup message, with suggestions for what to try next. */
function printWelcome(
  service: Service,
  node: ClusterNode,
  environment: Environment,
  flags: ServeFlags,
): void {
  const { pageUrl, port, probes, token, url } = service;
  const bus = environment.nats === undefined ? "the embedded bus" : "NATS";
  const isClone = process.env["npm_lifecycle_event"] === "start";
  const serve = `${isClone ? "npm start --" : "npx rollcall serve"}${flags.tokens ? "" : " --no-tokens"}`;
  const curl = curlCommand(service, environment);
  const suggestions = [
    [
      "Run a sample application on a page of its own",
      `${isClone ? "npm run demo --" : "npx rollcall demo"} --shop`,
    ],
    [
      "Open a session, which can register names and receive messages",
      curl && `${curl} -X POST ${url}/v1/sessions`,
    ],
    ["See all names, then every change", curl && `${curl} -N ${url}/v1/watch/names`],
    ["Start a second node on this machine, with the same names", `${serve} --port ${port + 1}`],
  ] as const;
  const lines = [
    `Node ${node.name} of cluster ${node.cluster} is running at ${url} over ${bus}. To stop it, press Ctrl-C or end process ${process.pid}.`,
    ...(probes === undefined ? [] : [`Probes and metrics are at ${probes.url} (/livez, /readyz, /metrics).`]),
    "\nOpen the live page in a browser, to see your names, groups, services and nodes:",
    `  ${pageUrl}`,
    ...(token === undefined ? [] : ["The link has the admin token of this run, so keep it secret."]),
    "\nTry in another terminal:",
    ...suggestions.flatMap(([why, command]) =>
      command === undefined ? [] : [`  ${why}:`, `    ${command}`],
    ),
  ];
  process.stdout.write(`${lines.join("\n")}\n`);
}

/** The start of a curl command that this server accepts. Undefined if that would have to show a token of `ROLLCALL_TOKEN`. */
function curlCommand({ token }: Service, { token: given }: Environment): string | undefined {
  if (token === undefined && given === undefined) return "curl -s";
  if (given !== undefined && parseTokens(given)[0]?.token !== given) return undefined;
  // Other accounts can read the arguments of curl, but `echo` is built into the shell.
  return `echo "Authorization: Bearer ${token ?? "$ROLLCALL_TOKEN"}" | curl -s -H @-`;
}
