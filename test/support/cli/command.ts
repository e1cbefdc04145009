import { shippedProgram } from "../../programs/program.ts";
import { OsProcess } from "../os-process.ts";

/** Variables that would reach the commands under test from whoever runs the tests. */
const FOREIGN = /^(?:ROLLCALL_|NATS_|REDIS_URLS$|LOG_LEVEL$)/;

export type Variables = Readonly<Record<string, string>>;

export interface Ended {
  readonly code: number | string | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** What this process has, without what would be meant for the command. */
export function environmentOf(variables: Variables): NodeJS.ProcessEnv {
  const ours = Object.entries(process.env).filter(([name]) => !FOREIGN.test(name));
  return { ...Object.fromEntries(ours), ...variables };
}

/** `rollcall …`, in an OS process of its own. */
export class Cli extends OsProcess {
  constructor(words: readonly string[], variables: Variables = {}) {
    super([shippedProgram("cli/main.js"), ...words], { env: environmentOf(variables) });
  }
}

/** Runs one to its end. */
export async function rollcall(words: readonly string[], variables: Variables = {}): Promise<Ended> {
  await using cli = new Cli(words, variables);
  const code = await cli.ended();
  return { code, stdout: cli.stdout, stderr: cli.stderr };
}
