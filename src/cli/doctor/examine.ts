import { createColors } from "picocolors";
import { readEnvironment } from "../environment.ts";
import { EXIT } from "../exit-codes.ts";
import { escapeText } from "../format-values.ts";
import { Interrupts } from "../interrupts.ts";
import { Output } from "../output.ts";
import type { CommonFlags } from "../run-in-cluster.ts";
import { checkCluster } from "./cluster.ts";
import type { Finding, Level } from "./finding.ts";
import { checkLinks } from "./links.ts";
import { checkNodeVersion, checkRedisEncryption } from "./machine.ts";
import { checkBus, checkJetstream } from "./nats.ts";
import { checkPostgres } from "./postgres.ts";
import { checkRedis } from "./redis-servers.ts";
import { checkServerQuery } from "./server-query.ts";

/**
 * Runs all checks of `rollcall doctor` and prints the findings.
 *
 * @returns the exit code
 */
export async function runDoctor(flags: CommonFlags): Promise<number> {
  const environment = readEnvironment(process.env, flags);
  const output = new Output();
  const interrupts = new Interrupts();
  const [bus, ...stores] = await Promise.all([
    checkBus(environment),
    checkRedis(environment),
    checkJetstream(environment),
    checkPostgres(environment),
  ]);
  const cluster = await checkCluster(
    environment,
    flags.node,
    stores.some(({ isUsed }) => isUsed),
    interrupts.signal,
  );
  // These run alone, so that their connections do not count against a connection limit in the other checks.
  const hasNats = environment.nats !== undefined && !bus.some(({ level }) => level === "fail");
  const links = hasNats ? await checkLinks(environment, flags.node, interrupts.signal) : [];
  const detection = hasNats ? [await checkServerQuery(environment, interrupts.signal)] : [];
  if (interrupts.exitCode !== undefined) return interrupts.exitCode;
  const probed = stores.flatMap((store) => store.findings);
  const findings = [
    checkNodeVersion(process.version),
    ...bus,
    ...links,
    ...detection,
    ...checkRedisEncryption(environment),
    ...probed,
    // The node logs some of what the probes of its servers have found.
    ...cluster.filter((logged) => !probed.some((found) => isSame(found, logged))),
  ];
  if (flags.json === true) output.document(findings);
  else for (const line of findings.flatMap(linesOf)) output.line(line);
  return findings.some(({ level }) => level === "fail") ? EXIT.failed : EXIT.ok;
}

/** Either text may begin with the server's name. */
function isSame(left: Finding, right: Finding): boolean {
  return left.level === right.level && (left.what.endsWith(right.what) || right.what.endsWith(left.what));
}

const colors = createColors();
const LEVEL_LABELS: Readonly<Record<Level, string>> = {
  ok: colors.green("ok     "),
  warn: colors.yellow("warn   "),
  fail: colors.red("FAIL   "),
  skipped: colors.dim("skipped"),
};

function linesOf({ check, level, remedy, what }: Finding): readonly string[] {
  const first = `${LEVEL_LABELS[level]}  ${check}: ${escapeText(what)}`;
  return remedy === undefined ? [first] : [first, `         -> ${escapeText(remedy)}`];
}
