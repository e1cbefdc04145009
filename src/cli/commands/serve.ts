import { type AddCommand, addExamples, flagsOf, integerParser, withClusterFlags } from "../command.ts";

const PORT = 4_780;
const MAX_SHUTDOWN_MS = 600_000;
/** Same as the service's default. AWS load balancers and nginx keep idle connections for 60 s. */
const KEEP_ALIVE_MS = 75_000;
const MAX_IDLE_MS = 86_400_000;
/** Time for load balancers to notice that the node is not ready. Some check only every few seconds. */
const LINGER_MS = 5_000;
/** Default time limit for shutdown. Service managers kill the process after 30 s. */
const DEADLINE_MS = 25_000;

export const addServe: AddCommand = (program, done) => {
  const command = withClusterFlags(program.command("serve"))
    .description("run a node with the HTTP API, its WebSockets and its live page")
    .option(
      "--host <address>",
      "the address to listen on (other machines can connect only with ROLLCALL_TOKEN)",
      "127.0.0.1",
    )
    .option(
      "--port <port>",
      "the port to listen on (0: any free port)",
      integerParser("--port", 0, 65_535),
      PORT,
    )
    .option(
      "--probe-port <port>",
      "a second port with only /livez, /readyz and /metrics, without tokens (default: ROLLCALL_PROBE_PORT, or none)",
    )
    .option("--probe-host <address>", "the address of that port (default: ROLLCALL_PROBE_HOST, or --host)")
    .option("--no-tokens", "let every account of this machine read and write without a token")
    .option("--allow-host <name...>", "host names that clients may use for the HTTP API")
    .option("--allow-origin <origin...>", "origins of web pages that may use the HTTP API")
    .option("--scopes <name...>", "scopes that clients may use, besides `default`")
    .option(
      "--keep-alive-ms <ms>",
      "how long a connection may be idle (use more than the idle time of your load balancer)",
      integerParser("--keep-alive-ms", 1, MAX_IDLE_MS),
      KEEP_ALIVE_MS,
    )
    .option(
      "--linger-ms <ms>",
      "how long to keep serving after SIGTERM",
      integerParser("--linger-ms", 0, MAX_SHUTDOWN_MS),
      LINGER_MS,
    )
    .option(
      "--deadline-ms <ms>",
      "how long stopping may take in total",
      integerParser("--deadline-ms", 1, MAX_SHUTDOWN_MS),
      DEADLINE_MS,
    )
    .option("--json", "print the addresses and this run's token as one line of JSON")
    .action(async () => {
      const { serve } = await import("../serve.ts");
      done(await serve(flagsOf(command)));
    });
  addExamples(command, [
    "serve",
    "serve --port 4781 --node second",
    "serve --nats nats://10.0.0.5:4222 --host 0.0.0.0    # with ROLLCALL_TOKEN set",
    "serve --probe-host 0.0.0.0 --probe-port 4790        # the API stays on loopback",
  ]);
};
