import { untilAborted } from "../../kernel/time/clock.ts";
import { type AddCommand, addExamples, runInCluster, withCommonFlags } from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { formatValue } from "../format-values.ts";
import { parseMeta } from "../message.ts";

export const addJoin: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("join"))
    .description("join a group and print its messages, until Ctrl-C")
    .argument("<group>")
    .option("--meta <json>", "metadata for the member")
    .option("--json", "print each message as one line of JSON, with its sender")
    .action(async (group: string) => {
      const meta = parseMeta(command.opts<{ meta?: string }>().meta);
      const options = { mayBeAlone: true, isMember: true };
      const work = runInCluster(command, options, async ({ json, node, output, scope, signal }) => {
        const member = node.spawn((message, { from, missed }) => {
          if (json) output.jsonLine({ group, from: from ?? null, message, missed });
          else output.line(formatValue(message));
        });
        scope.groups.join(group, member, { meta });
        output.notice(`Joined the group ${JSON.stringify(group)} as ${member.pid}. Press Ctrl-C to leave.`);
        await untilAborted(signal);
        return EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, ["join room", `join workers --meta '{"zone":"a"}' --json | jq .message`]);
};
