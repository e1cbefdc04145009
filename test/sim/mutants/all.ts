import { BUS_ROUTING } from "./bus-routing.ts";
import { CALLBACKS } from "./callbacks.ts";
import { CHANNELS } from "./channels.ts";
import { CLASHES } from "./clashes.ts";
import { DETECTION } from "./detection.ts";
import { FAMILIES } from "./families.ts";
import { GROUPS } from "./groups.ts";
import { HOSTS } from "./hosts.ts";
import { LEASES } from "./leases.ts";
import { LINK_REPAIR } from "./link-repair.ts";
import { LIVENESS } from "./liveness.ts";
import { MONITORS } from "./monitors.ts";
import { MOVES } from "./moves.ts";
import type { Mutant } from "./mutant.ts";
import { NAMES } from "./names.ts";
import { NETWORKS } from "./networks.ts";
import { OBJECTS } from "./objects.ts";
import { PUBLIC_API } from "./public-api.ts";
import { RECONNECTS } from "./reconnects.ts";
import { RECOVERY } from "./recovery.ts";
import { REPLICATION } from "./replication.ts";
import { SENDS } from "./sends.ts";
import { SERVICES } from "./services.ts";
import { SHELL } from "./shell.ts";
import { THROWN_ERROR_RULE } from "./simulate.ts";
import { SMALL_MISTAKES } from "./small-mistakes.ts";
import { STREAMS } from "./streams.ts";
import { TABLES } from "./tables.ts";
import { WIRE } from "./wire.ts";

/** A bug that every seed hits. It proves that the harness can detect a planted bug at all. */
export const CANARY: Mutant = {
  name: "canary: the state machine throws on every input",
  edits: [
    {
      file: "src/machine/node-machine.ts",
      find: "this.#handleInput(input);",
      replace: 'throw new Error("the canary");',
    },
  ],
  detectedBy: [THROWN_ERROR_RULE],
  seeds: 1,
};

export const MUTANTS: readonly Mutant[] = [
  CANARY,
  ...NAMES,
  ...CLASHES,
  ...TABLES,
  ...GROUPS,
  ...REPLICATION,
  ...DETECTION,
  ...MONITORS,
  ...SHELL,
  ...PUBLIC_API,
  ...WIRE,
  ...LINK_REPAIR,
  ...NETWORKS,
  ...BUS_ROUTING,
  ...SMALL_MISTAKES,
  ...LEASES,
  ...HOSTS,
  ...OBJECTS,
  ...CALLBACKS,
  ...CHANNELS,
  ...SERVICES,
  ...MOVES,
  ...SENDS,
  ...FAMILIES,
  ...RECOVERY,
  ...RECONNECTS,
  ...LIVENESS,
  ...STREAMS,
];
