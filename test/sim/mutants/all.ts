import { CALLBACKS } from "./callbacks.ts";
import { CHANNELS } from "./channels.ts";
import { CLASHES } from "./clashes.ts";
import { DETECTION } from "./detection.ts";
import { GROUPS } from "./groups.ts";
import { INTERFACE } from "./interface.ts";
import { LEASES } from "./leases.ts";
import { MONITORS } from "./monitors.ts";
import type { Mutant } from "./mutant.ts";
import { NAMES } from "./names.ts";
import { NETWORKS } from "./networks.ts";
import { OBJECTS } from "./objects.ts";
import { REPLICATION } from "./replication.ts";
import { SHELL } from "./shell.ts";
import { SLIPS } from "./slips.ts";
import { TABLES } from "./tables.ts";
import { THROWS } from "./trial.ts";
import { WIRE } from "./wire.ts";

/** Proves that the alarm rings at all. */
export const CANARY: Mutant = {
  name: "the canary: always throws",
  edits: [
    {
      file: "src/machine/node-machine.ts",
      find: "this.#handleInput(input);",
      replace: 'throw new Error("the canary");',
    },
  ],
  by: [THROWS],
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
  ...INTERFACE,
  ...WIRE,
  ...NETWORKS,
  ...SLIPS,
  ...LEASES,
  ...OBJECTS,
  ...CALLBACKS,
  ...CHANNELS,
];
