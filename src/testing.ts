/** @module rollcall/testing */

export { SimulationFailedError, type SimulationLine } from "./testing/failure.ts";
export {
  type MemoryLeaseStore,
  type MemoryLeasesOptions,
  memoryLeases,
} from "./testing/memory-leases.ts";
export type { SimulatedObjects } from "./testing/memory-objects.ts";
export { type SimulateOptions, type SimulationReport, simulate } from "./testing/simulate.ts";
export type {
  SimulatedNode,
  SimulatedNodeOptions,
  Simulation,
  WaitInSimulation,
} from "./testing/simulation.ts";
