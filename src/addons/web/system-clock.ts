import type { Clock } from "../../kernel/clock.ts";
import { realClock } from "../../kernel/real-clock.ts";
import { simulation } from "../../kernel/simulation.ts";

/** The real clock, except inside `simulate`. */
export const systemClock = (): Clock => simulation.caller?.()?.clock ?? realClock;
