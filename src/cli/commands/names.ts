import type { Registration } from "../../index.ts";
import { type AddCommand, addExamples, flagsOf, runInCluster, withCommonFlags } from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { escapeText, formatValue } from "../format-values.ts";

export const addNames: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("names"))
    .description("list registered names and their holders (not strict names)")
    .argument("[prefix]", "list only names that start with this")
    .option("--json", "print one JSON document")
    .action(async (prefix = "") => {
      const work = runInCluster(flagsOf(command), {}, async ({ environment, json, output, scope }) => {
        const found = [...scope.names.list()].filter(({ name }) => name.startsWith(prefix)).sort(byName);
        if (found.length === 0)
          output.notice(`Found no names in cluster ${JSON.stringify(environment.cluster)}.`);
        if (json) output.document(found);
        else output.table(["NAME", "PID", "META"], found.map(rowOf));
        return EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, ["names", "names orders/", "names --scope rooms --json"]);
};

function rowOf({ meta, name, pid }: Registration): readonly string[] {
  return [escapeText(name), pid, meta === undefined ? "" : formatValue(meta)];
}

function byName(left: Registration, right: Registration): number {
  return left.name < right.name ? -1 : 1;
}
