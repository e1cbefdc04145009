import type { ObjectTypeView } from "../../api/inside.ts";
import { nameOfNode } from "../../kernel/ids.ts";
import { type AddCommand, addExamples, runInCluster, withClusterFlags } from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { escapeText, formatValue } from "../format-values.ts";
import type { Output } from "../output.ts";

export const addObjects: AddCommand = (program, done) => {
  const command = withClusterFlags(program.command("objects"))
    .description("list object types, the nodes that host them, and what runs there")
    .argument("[type]", "list only this type (exit code 3 if no node hosts it)")
    .option("--json", "print one JSON document")
    .action(async (type?: string) => {
      const work = runInCluster(command, {}, async ({ json, node, output }) => {
        const { objectTypesOf } = await import("../../api/inside.ts");
        const all = await objectTypesOf(node);
        const types = type === undefined ? all : all.filter((view) => view.type === type);
        if (json) output.document(types);
        else show(output, types);
        const isMissing = type !== undefined && !types.some(({ hosts }) => hosts.length > 0);
        if (isMissing && !json && types.length === 0)
          output.notice(`No node hosts objects of type ${JSON.stringify(type)}.`);
        return isMissing ? EXIT.noTarget : EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, ["objects", "objects list --json"]);
};

function show(output: Output, types: readonly ObjectTypeView[]): void {
  output.table(
    ["TYPE", "NODE", "OBJECTS", "SHARDS", "DEPLOYMENT", "OWNERS", "STATES"],
    types.flatMap(({ hosts, stored, strict, type }) =>
      hosts.map(({ active, deployment, node, ready, shards }) => [
        escapeText(type),
        nameOfNode(node),
        active === null ? "no answer" : String(active),
        String(shards) + (ready ? "" : " (not accepting objects)"),
        String(deployment),
        strict ? "strict" : "available",
        stored ? "store" : "memory",
      ]),
    ),
  );
  for (const { hosts, missedBy, type } of types) {
    if (hosts.length === 0)
      output.notice(
        `No node hosts objects of type ${JSON.stringify(type)}. They were called by ${missedBy.map(nameOfNode).join(", ")}.`,
      );
    for (const { key, reason, times } of hosts.flatMap(({ failing }) => failing))
      output.notice(`${type} ${formatValue(key)} could not start (${times} in a row): ${reason}`);
  }
}
