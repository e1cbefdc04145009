import { embeddedBus } from "../bus/embedded/bus.ts";
import { natsBus } from "../bus/nats.ts";
import type { Bus } from "../bus/port.ts";
import { splitServers } from "../clients/options.ts";
import { type EnvVariables, readVariable } from "../kernel/environment/variables.ts";
import { readTlsVariables } from "./tls-variables.ts";

/** Buses created by default, without any configuration. `startNode` warns about them if the cluster may span several machines. */
const defaultBuses = new WeakSet<Bus>();

/**
 * Creates a bus from the same environment variables as the command line: `NATS_URL` (servers, separated by commas),
 * `NATS_CREDS` (the path of a .creds file), `NATS_CERT`, `NATS_KEY`, `NATS_CA` and `ROLLCALL_NATS_TLS_FIRST`. Without `NATS_URL`,
 * it returns the embedded bus, for nodes on one machine, on `ROLLCALL_BUS_PORT`.
 *
 * @throws InvalidArgumentError for an invalid address or port, or an unreadable file
 */
export function busFromEnvironment(environment: EnvVariables = process.env): Bus {
  const servers = splitServers(readVariable(environment, "NATS_URL") ?? "");
  const port = readVariable(environment, "ROLLCALL_BUS_PORT");
  if (servers.length === 0) return port === undefined ? defaultBus() : embeddedBus({ port: Number(port) });
  const credentialsFile = readVariable(environment, "NATS_CREDS");
  return natsBus({
    servers,
    credentialsFile,
    tls: readTlsVariables((name) => readVariable(environment, name)),
  });
}

/** Returns the bus for a node that was given none. */
export function defaultBus(): Bus {
  const bus = embeddedBus();
  defaultBuses.add(bus);
  return bus;
}

/** True if this bus is the default, not one that the user chose. */
export function isDefaultBus(bus: Bus): boolean {
  return defaultBuses.has(bus);
}
