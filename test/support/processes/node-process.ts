import { programOf } from "../../programs/program.ts";
import { eventually } from "../eventually.ts";
import { OsProcess } from "./os-process.ts";

/** An event that a child process prints as a JSON line. Further fields depend on its kind. */
export interface ProcessEvent {
  readonly kind: string;
  readonly serverId?: string;
  readonly clientName?: string;
  readonly hosting?: boolean;
  readonly [field: string]: unknown;
}

/** A child process that runs a TypeScript file and writes JSON lines. */
export class NodeProcess extends OsProcess {
  readonly name: string;

  constructor(name: string, script: URL, parameters: readonly string[]) {
    super([programOf(script), ...parameters]);
    this.name = name;
  }

  get events(): readonly ProcessEvent[] {
    return this.lines.map((line) => JSON.parse(line) as ProcessEvent);
  }

  /** Waits for an event with this kind and these field values, and returns it. */
  async saw(kind: string, fields: Readonly<Record<string, unknown>> = {}): Promise<ProcessEvent> {
    let found: ProcessEvent | undefined;
    await eventually(
      () => {
        found = this.events.find(
          (event) =>
            event.kind === kind && Object.entries(fields).every(([key, value]) => event[key] === value),
        );
        return found !== undefined;
      },
      { what: () => `${this.name} said ${this.output.slice(-4_000)}` },
    );
    if (found === undefined) throw new Error("found, then not");
    return found;
  }
}
