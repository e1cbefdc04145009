import {
  type AddCommand,
  addExamples,
  type CommonFlags,
  flagsOf,
  runInCluster,
  withCommonFlags,
} from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { readMessage } from "../message.ts";
import { OBJECT_FLAG, objectAddress, objectMessage } from "../object-address.ts";

interface Flags extends CommonFlags {
  readonly object?: string;
  readonly strict?: boolean;
}

export const addSend: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("send"))
    .description("send a message to the holder of a name (exit code 3 if there is none)")
    .argument("<name>")
    .argument("[message]", "JSON or plain text (default: read from standard input)")
    .option("--strict", "send it to the holder of a strict name")
    .option(...OBJECT_FLAG)
    .action(async (name: string, argument?: string) => {
      const message = await readMessage(argument);
      const flags = flagsOf<Flags>(command);
      const { object, strict = false } = flags;
      const work = runInCluster(flags, { needsLeases: strict }, async ({ node, output, scope, signal }) => {
        if (object !== undefined) {
          // Wait for the reply: an object skips calls whose caller is gone, and this node is about to leave.
          await node.call(objectAddress(node, object, name), objectMessage(message), { signal });
          return EXIT.ok;
        }
        const holder = strict ? await scope.strictNames.lookup(name, { signal }) : scope.names.whereis(name);
        if (holder === undefined) {
          output.notice(`No process holds the name ${JSON.stringify(name)}.`);
          return EXIT.noTarget;
        }
        node.send(strict ? { strictName: name, scope: flags.scope } : holder.pid, message);
        await node.flushed({ signal });
        return EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, [
    `send printer '{"print":"hello"}'`,
    `send home '{"call":"add","args":["milk"]}' --object list`,
  ]);
};
