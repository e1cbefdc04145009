import { type AddCommand, addExamples, flagsOf, integerOption, withClusterFlags } from "../command.ts";

const PORT = { min: 0, max: 65_535, byDefault: 4_780 };
const MAX_SHUTDOWN_MS = 600_000;
/** Same as the service's default. AWS load balancers and nginx keep idle connections for 60 s. */
const KEEP_ALIVE_MS = { min: 1, max: 86_400_000, byDefault: 75_000 };
/** Time for load balancers to notice that the node is not ready. Some check only every few seconds. */
const LINGER_MS = { min: 0, max: MAX_SHUTDOWN_MS, byDefault: 5_000 };
/** Default time limit for shutdown. Service managers kill the process after 30 s. */
const DEADLINE_MS = { min: 1, max: MAX_SHUTDOWN_MS, byDefault: 25_000 };

export const addServe: AddCommand = (program, done) => {
  const command = withClusterFlags(program.command("serve"))
    .description("run a node with the HTTP API, its WebSockets and its live page")
    .option(
      "--host <address>",
      "the address to listen on (other machines can connect only with ROLLCALL_TOKEN)",
      "127.0.0.1",
    )
    .addOption(integerOption("--port <port>", "the port to listen on (0: any free port)", PORT))
    .option(
      "--probe-port <port>",
      "a second port with only /livez, /readyz and /metrics, without tokens (default: ROLLCALL_PROBE_PORT, or none)",
    )
    .option("--probe-host <address>", "the address of that port (default: ROLLCALL_PROBE_HOST, or --host)")
    .option("--no-tokens", "let every account of this machine read and write without a token")
    .option("--allow-host <name...>", "host names that clients may use for the HTTP API")
    .option("--allow-origin <origin...>", "origins of web pages that may use the HTTP API")
    .option("--scopes <name...>", "scopes that clients may use, besides `default`")
    .addOption(
      integerOption(
        "--keep-alive-ms <ms>",
        "how long a connection may be idle (use more than the idle time of your load balancer)",
        KEEP_ALIVE_MS,
      ),
    )
    .addOption(integerOption("--linger-ms <ms>", "how long to keep serving after SIGTERM", LINGER_MS))
    .addOption(integerOption("--deadline-ms <ms>", "how long stopping may take in total", DEADLINE_MS))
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
