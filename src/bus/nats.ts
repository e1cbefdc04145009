import { checkNatsOptions, type NatsBusOptions } from "../clients/nats/options.ts";
import { adopt, dial } from "./nats/dial.ts";
import type { Bus } from "./port.ts";

/**
 * Creates a bus that uses core NATS. JetStream is not needed. Pass servers and credentials, or your own connection. The bus
 * reconnects forever. It closes only if its credentials are rejected for a minute, or if you close your own connection.
 *
 * @throws InvalidArgumentError if an option is invalid. The message names the option.
 * @example
 * ```ts
 * import { natsBus, startNode } from "rollcall";
 *
 * const node = await startNode({ cluster: "shop", bus: natsBus({ servers: "nats://127.0.0.1:4222" }) });
 * ```
 */
export function natsBus(options: NatsBusOptions = {}): Bus {
  const settings = checkNatsOptions(options);
  return {
    kind: "nats",
    connect: (connectOptions) =>
      settings.connection === undefined
        ? dial({ settings }, connectOptions)
        : adopt(settings.connection, settings, connectOptions),
  };
}
