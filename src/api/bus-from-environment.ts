import type { Bus } from "../bus/port.ts";
import { type EnvVariables, readVariable } from "../kernel/environment/variables.ts";
import { busOf, readClusterVariables } from "./environment.ts";

/**
 * Creates a bus from the same environment variables as the command line: `NATS_URL` (servers, separated by commas), `NATS_USER`,
 * `NATS_PASSWORD`, `NATS_TOKEN`, the paths `NATS_CREDS`, `NATS_NKEY`, `NATS_CERT`, `NATS_KEY` and `NATS_CA`, and
 * `ROLLCALL_NATS_TLS_FIRST`. Without `NATS_URL`, it returns the embedded bus, for nodes on one machine, on `ROLLCALL_BUS_PORT` and with
 * `ROLLCALL_BUS_KEY`.
 *
 * @throws InvalidArgumentError whose `path` is the invalid variable
 */
export function busFromEnvironment(environment: EnvVariables = process.env): Bus {
  const variables = { ...environment, ROLLCALL_CLUSTER: undefined, ROLLCALL_SECRET: undefined };
  return busOf(readClusterVariables((name) => readVariable(variables, name)));
}
