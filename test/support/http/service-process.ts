import { shippedProgram } from "../../programs/program.ts";
import { OsProcess } from "../processes/os-process.ts";

export interface ServeOptions {
  readonly env: Readonly<Record<string, string>>;
  readonly flags?: readonly string[];
}

/** Runs the built `rollcall serve` command in its own OS process. */
export class ServiceProcess extends OsProcess {
  url = "";

  private constructor({ env, flags = [] }: ServeOptions) {
    const { HOME = "", PATH = "" } = process.env;
    super([shippedProgram("cli/main.js"), "serve", "--port", "0", ...flags], { env: { HOME, PATH, ...env } });
  }

  static async start(options: ServeOptions): Promise<ServiceProcess> {
    const started = new ServiceProcess(options);
    try {
      await started.says("Start a second node");
    } catch (error) {
      await started.kill();
      throw error;
    }
    started.url = /running at (http:\S+)/.exec(started.output)?.[1] ?? "";
    return started;
  }
}
