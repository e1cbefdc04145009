import { DEFAULT_BUS_PORT, embeddedBus } from "../bus/embedded/bus.ts";
import type { Bus } from "../bus/port.ts";
import { checkEnvFileEncoding, type EnvVariables, readVariable } from "../kernel/environment/variables.ts";
import { InvalidArgumentError } from "../kernel/errors/errors.ts";
import type { NodeOptions } from "../node/options.ts";

/** The buses that neither an option nor a variable has chosen. */
const defaultBuses = new WeakSet<Bus>();

/** Returns the bus for a node that was told none. */
export function defaultBus(key?: string): Bus {
  const bus = embeddedBus({ key });
  defaultBuses.add(bus);
  return bus;
}

const USE_VARIABLES = "Pass optionsFromEnvironment() to startNode().";
const DECLINE_NATS = "If all nodes of the cluster run on this machine, pass bus: embeddedBus() instead.";

/** @throws InvalidArgumentError if the node would ignore a variable, and so miss its cluster or accept unsigned messages */
export function checkIgnoredVariables({ bus, secret }: NodeOptions, environment: EnvVariables): void {
  checkEnvFileEncoding(environment);
  if (bus === undefined && readVariable(environment, "NATS_URL") !== undefined)
    throw missing("bus", `NATS_URL is set, but the option bus is missing. ${USE_VARIABLES} ${DECLINE_NATS}`);
  if (secret === undefined && readVariable(environment, "ROLLCALL_SECRET") !== undefined)
    throw missing(
      "secret",
      `ROLLCALL_SECRET is set, but the option secret is missing. ${USE_VARIABLES} To run without a secret, pass secret: false instead.`,
    );
}

/** @throws InvalidArgumentError if each machine of a production deployment would form a cluster of its own by default */
export function checkBusInProduction({ bus }: NodeOptions, environment: EnvVariables): void {
  if (readVariable(environment, "NODE_ENV") !== "production") return;
  const hasOption = bus !== undefined && !defaultBuses.has(bus);
  if (hasOption || readVariable(environment, "ROLLCALL_BUS_PORT") !== undefined) return;
  const useNats =
    bus === undefined ? "Set NATS_URL, and pass optionsFromEnvironment() to startNode()." : "Set NATS_URL.";
  throw missing(
    "bus",
    `NODE_ENV is production, but this node was not told its bus, so it cannot find nodes on other machines or in other containers. ${useNats} If all nodes of the cluster run here, set ROLLCALL_BUS_PORT=${DEFAULT_BUS_PORT} to choose the embedded bus.`,
  );
}

function missing(option: string, message: string): InvalidArgumentError {
  return new InvalidArgumentError(option, undefined, "set", message);
}
