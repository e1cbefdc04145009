import { simulation } from "../../kernel/simulation.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";

/** The real clock, except inside `simulate`. */
export const systemClock = (): Clock => simulation.caller?.()?.clock ?? realClock;
