import { type EnvVariables, readVariable, withRepairedNames } from "../../kernel/environment/variables.ts";
import { type Environment, readEnvironment } from "../environment.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import { Interrupts } from "../interrupts.ts";
import { leaseTtlOf } from "../leases.ts";
import { parseMeta } from "../message.ts";
import { openNode } from "../open-node.ts";
import { Output } from "../output.ts";
import type { CommonFlags } from "../run-in-cluster.ts";
import { availableAcquirer, strictAcquirer } from "./acquirers.ts";
import type { GuardTimes } from "./protocol.ts";
import { Singleton } from "./singleton.ts";

interface HoldFlags extends CommonFlags {
  readonly strict?: boolean;
  readonly wait: boolean;
  readonly timeoutMs?: number;
  readonly again?: boolean;
  readonly meta?: string;
  readonly graceMs: number;
}

/** How long before the deadline of a name (AP) the command gets SIGTERM. */
const AVAILABLE_WARN_MS = 2_000;
const AVAILABLE_BEAT_MS = 500;
/** Safety margin for late timers. On a responsive machine, they are late by less than this. */
const MARGIN_MS = 100;

/**
 * Implements `rollcall register`: runs a command while holding a name. The command shares the standard streams and the environment.
 * It needs `/bin/sh`, and cannot use job control or open `/dev/tty`.
 *
 * Children in other process groups, as `timeout` makes, get a signal only once the command has exited, and never on macOS. A shell
 * runs a `trap` only after its foreground command, so such a script must write `timeout … & wait`. A script should also `wait` for
 * children that still write its output.
 *
 * With `--strict`, the command is killed at once if the lease ends early, and setting the system clock ahead may stop it. It can
 * outlive the name if `rollcall` and the watchdog are both killed or suspended, if it hangs in an uninterruptible system call, or
 * for a moment after the machine was paused.
 *
 * @returns the exit code
 */
export async function runWithName(
  name: string,
  command: readonly string[],
  flags: HoldFlags,
): Promise<number> {
  if (process.platform === "win32") {
    throw new CommandError(
      EXIT.usage,
      "`rollcall register` does not work on Windows. It needs process groups.",
    );
  }
  const meta = parseMeta(flags.meta);
  const environment = readEnvironment(process.env, flags);
  const output = new Output();
  const interrupts = new Interrupts();
  const isStrict = flags.strict === true;
  try {
    const { signal } = interrupts;
    // Ignore ROLLCALL_NODE, because the command may itself start a node with that name.
    const own = { ...environment, node: flags.node };
    await using node = await openNode(own, { holdsNames: true, needsLeases: isStrict });
    signal.throwIfAborted();
    const scope = flags.scope === undefined ? node : await node.scope(flags.scope, { signal });
    const say = (text: string): void => output.notice(`rollcall: ${text}`);
    const { timeoutMs = Number.POSITIVE_INFINITY } = flags;
    const options = { node, scope, name, meta, waits: flags.wait, timeoutMs, say };
    const acquire = isStrict ? strictAcquirer(options) : availableAcquirer(options);
    // From here on, signals are forwarded to the command.
    interrupts.removeHandlers();
    const timing = timingOf(environment, flags);
    const reacquires = flags.again === true;
    const job = { name, command, variables: variablesOfCommand(flags) };
    const end = await new Singleton({ node, acquire, ...job, ...timing, reacquires, say }).run();
    if (end.isAbrupt) process.exit(end.exitCode);
    return end.exitCode;
  } catch (error) {
    if (interrupts.exitCode !== undefined) return interrupts.exitCode;
    throw error;
  }
}

/**
 * A command that was told no bus follows `--nats`, and with it `--cluster`, or it would join a foreign cluster on that bus. Servers
 * with a login are not passed on, because the login was given only to `rollcall`.
 */
function variablesOfCommand({ cluster, nats }: HoldFlags): EnvVariables {
  const variables = withRepairedNames(process.env);
  const isSet = (name: string): boolean => readVariable(variables, name) !== undefined;
  if (nats === undefined || nats.includes("@") || isSet("NATS_URL") || isSet("ROLLCALL_BUS_PORT"))
    return variables;
  return { ...variables, NATS_URL: nats, ...(!isSet("ROLLCALL_CLUSTER") && { ROLLCALL_CLUSTER: cluster }) };
}

/**
 * Derives the watchdog's timing. A lease that is being renewed has at least half of its TTL left, and three tenths after two
 * failed renewals. So a quarter means that the third renewal is late too, and leaves the command that long to exit.
 */
function timingOf(
  environment: Environment,
  { graceMs, strict }: HoldFlags,
): { times: GuardTimes; beatMs: number } {
  if (strict !== true) {
    const warnMs = Math.min(graceMs, AVAILABLE_WARN_MS);
    return { times: { warnMs, graceMs, marginMs: MARGIN_MS }, beatMs: AVAILABLE_BEAT_MS };
  }
  const ttlMs = leaseTtlOf(environment);
  const warnMs = Math.min(graceMs, ttlMs / 4);
  return {
    times: { warnMs, graceMs, marginMs: Math.min(MARGIN_MS, ttlMs / 20) },
    beatMs: Math.min(AVAILABLE_BEAT_MS, ttlMs / 20),
  };
}
