import { type AddCommand, addExamples, runInCluster, withCommonFlags } from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { formatValue } from "../format-values.ts";
import { lookUpStrict } from "../leases.ts";

export const addWhereis: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("whereis"))
    .description("show which process holds a name")
    .argument("<name>")
    .option("--strict", "look up a strict name on the lease servers")
    .option("--json", "print one JSON document (`null` if there is no holder)")
    .action(async (name: string) => {
      const isStrict = command.opts<{ strict?: boolean }>().strict === true;
      const needs = { needsLeases: isStrict, target: name };
      const work = runInCluster(command, needs, async ({ json, output, scope, signal }) => {
        const { names, strictNames } = scope;
        const found = isStrict ? await lookUpStrict(strictNames, name, signal) : names.whereis(name);
        if (json) output.document(found ?? null);
        else if (found === undefined) output.notice(`No process holds the name ${JSON.stringify(name)}.`);
        else output.line(formatHolder(found));
        return found === undefined ? EXIT.noTarget : EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, ["whereis billing", "whereis billing --strict --json"]);
};

function formatHolder({ meta, pid, token }: { meta: unknown; pid: string; token?: bigint }): string {
  const parts = [pid, ...(token === undefined ? [] : [`token ${token}`])];
  return [...parts, ...(meta === undefined ? [] : [formatValue(meta)])].join("  ");
}
