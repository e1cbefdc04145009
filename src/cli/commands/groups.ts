import { displayHostMeta } from "../../api/inside.ts";
import { type AddCommand, addExamples, runInCluster, withCommonFlags } from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { escapeText, formatValue, plainOf } from "../format-values.ts";

export const addGroups: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("groups"))
    .description("list groups and their members")
    .argument("[group]", "list only this group (exit code 3 if it is empty)")
    .option("--json", "print one JSON document")
    .action(async (group?: string) => {
      const work = runInCluster(command, {}, async ({ json, output, scope: { groups } }) => {
        const names = group === undefined ? [...groups.list()].sort() : [group];
        const found = names.map((name) => ({ group: name, members: groups.members(name) }));
        // Members share equal metadata, which one budget for the whole document would cut off as repetition.
        if (json) output.document(found.map((each) => ({ ...each, members: each.members.map(plainOf) })));
        else
          output.table(
            ["GROUP", "PID", "META"],
            found.flatMap(({ group: name, members }) =>
              members.map(({ meta, pid }) => [
                escapeText(name),
                pid,
                meta === undefined ? "" : formatValue(displayHostMeta(name, meta) ?? meta),
              ]),
            ),
          );
        const isEmpty = group !== undefined && groups.count(group) === 0;
        return isEmpty ? EXIT.noTarget : EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, ["groups", "groups workers --json"]);
};
