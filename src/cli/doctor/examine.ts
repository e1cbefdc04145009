import { createColors } from "picocolors";
import type { CommonFlags } from "../command.ts";
import { readEnvironment } from "../environment.ts";
import { EXIT } from "../exit-codes.ts";
import { Interrupts } from "../interrupts.ts";
import { Output } from "../output.ts";
import { shownText } from "../shown.ts";
import { checkCluster } from "./cluster.ts";
import type { Finding, Level } from "./finding.ts";
import { judgeNodeVersion, judgeRedisEncryption } from "./machine.ts";
import { checkBus, checkJetstream } from "./nats.ts";
import { checkRedis } from "./redis-servers.ts";

/**
 * Runs all checks of `rollcall doctor` and prints the findings.
 *
 * @returns the exit code
 */
export async function examine(flags: CommonFlags): Promise<number> {
  const environment = readEnvironment(process.env, flags);
  const output = new Output();
  const interrupts = new Interrupts();
  const [bus, redis, jetstream] = await Promise.all([
    checkBus(environment),
    checkRedis(environment),
    checkJetstream(environment),
  ]);
  const cluster = await checkCluster(
    environment,
    flags.node,
    redis.isUsed || jetstream.isUsed,
    interrupts.signal,
  );
  if (interrupts.exitCode !== undefined) return interrupts.exitCode;
  const findings = [
    judgeNodeVersion(process.version),
    ...bus,
    ...judgeRedisEncryption(environment),
    ...redis.findings,
    ...jetstream.findings,
    ...cluster,
  ];
  if (flags.json === true) output.document(findings);
  else for (const line of findings.flatMap(linesOf)) output.line(line);
  return findings.some(({ level }) => level === "fail") ? EXIT.failed : EXIT.ok;
}

const colors = createColors();
const MARKS: Readonly<Record<Level, string>> = {
  ok: colors.green("ok     "),
  warn: colors.yellow("warn   "),
  fail: colors.red("FAIL   "),
  skipped: colors.dim("skipped"),
};

function linesOf({ check, level, remedy, what }: Finding): readonly string[] {
  const first = `${MARKS[level]}  ${check}: ${shownText(what)}`;
  return remedy === undefined ? [first] : [first, `         -> ${shownText(remedy)}`];
}
