import { shippedProgram } from "../../programs/program.ts";
import { OsProcess } from "../processes/os-process.ts";

/** Environment variables of the test run that must not leak into the commands under test. */
const FOREIGN = /^(?:ROLLCALL_|NATS_|REDIS_URLS$|DATABASE_URL$|LOG_LEVEL$)/;

export type Variables = Readonly<Record<string, string>>;

export interface Ended {
  readonly code: number | string | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Returns this process's environment without Rollcall's settings, plus the given variables. */
export function environmentOf(variables: Variables): NodeJS.ProcessEnv {
  const ours = Object.entries(process.env).filter(([name]) => !FOREIGN.test(name));
  return { ...Object.fromEntries(ours), ...variables };
}

/** A `rollcall` command that runs in its own OS process. */
export class Cli extends OsProcess {
  constructor(words: readonly string[], variables: Variables = {}) {
    // No V8 flags: they invalidate the code cache of Node.js's own modules, which costs a command more than they save.
    super([shippedProgram("cli/main.js"), ...words], { env: environmentOf(variables) }, [process.execPath]);
  }
}

/** Runs a `rollcall` command until it exits, and returns its exit code and output. */
export async function rollcall(words: readonly string[], variables: Variables = {}): Promise<Ended> {
  await using cli = new Cli(words, variables);
  const code = await cli.ended();
  return { code, stdout: cli.stdout, stderr: cli.stderr };
}
