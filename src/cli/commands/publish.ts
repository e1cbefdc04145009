import { type AddCommand, addExamples, runInCluster, withCommonFlags } from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { readMessage } from "../message.ts";

export const addPublish: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("publish"))
    .description("send a message to all members of a group (exit code 3 if it is empty)")
    .argument("<group>")
    .argument("[message]", "JSON or plain text (default: read from standard input)")
    .option("--json", "print the number of members as JSON")
    .action(async (group: string, argument?: string) => {
      const message = await readMessage(argument);
      const work = runInCluster(command, {}, async ({ json, node, output, scope, signal }) => {
        const members = scope.groups.publish(group, message);
        await node.flushed({ signal });
        if (json) output.document({ group, members });
        else output.notice(`Sent to ${members} ${members === 1 ? "member" : "members"}.`);
        return members === 0 ? EXIT.noTarget : EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, ["publish room 'hello, all'", `publish workers '{"reload":true}'`]);
};
