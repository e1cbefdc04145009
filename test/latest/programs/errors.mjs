// Prints the exported errors that have another name, and the name of one that is thrown.
import * as library from "rollcall";
import { SimulationFailedError } from "rollcall/testing";

const renamed = Object.entries({ ...library, SimulationFailedError })
  .filter(([name, type]) => type.prototype instanceof Error && type.name !== name)
  .map(([name]) => name);
const { name } = await library.startNode({}).catch((error) => error);
console.log(JSON.stringify({ renamed, name }));
