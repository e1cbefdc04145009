import { embeddedBus } from "../bus/embedded/bus.ts";
import type { Bus } from "../bus/port.ts";
import { type EnvVariables, readVariable } from "../kernel/environment/variables.ts";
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
  if (bus === undefined && readVariable(environment, "NATS_URL") !== undefined)
    throw missing("bus", `NATS_URL is set, but the option bus is missing. ${USE_VARIABLES} ${DECLINE_NATS}`);
  if (secret === undefined && readVariable(environment, "ROLLCALL_SECRET") !== undefined)
    throw missing(
      "secret",
      `ROLLCALL_SECRET is set, but the option secret is missing. ${USE_VARIABLES} To run without a secret, pass secret: false instead.`,
    );
}

/** @throws InvalidArgumentError if each pod of a production deployment would form a cluster of its own by default */
export function checkBusInPod(bus: Bus, environment: EnvVariables): void {
  const isPod = readVariable(environment, "KUBERNETES_SERVICE_HOST") !== undefined;
  if (!isPod || readVariable(environment, "NODE_ENV") !== "production" || !defaultBuses.has(bus)) return;
  throw missing(
    "bus",
    "This node runs in a Kubernetes pod with NODE_ENV=production, but was not told its bus, so it cannot find nodes in other pods. Set NATS_URL, and pass optionsFromEnvironment() to startNode(). If all nodes of the cluster run in this pod, pass bus: embeddedBus() or set ROLLCALL_BUS_PORT instead.",
  );
}

function missing(option: string, message: string): InvalidArgumentError {
  return new InvalidArgumentError(option, undefined, "set", message);
}
