import { asOneWay } from "../../kernel/internal-symbols.ts";
import { type AddCommand, addExamples, runInCluster, timeoutOption, withCommonFlags } from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { lookUpStrict } from "../leases.ts";
import {
  callMethod,
  isForMethod,
  type MessageFlags,
  readMessageFor,
  serviceHint,
  withMethodFlags,
} from "../method-call.ts";

export const addSend: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("send"))
    .description(
      "send a message to the holder of a name, a service or an object (exit code 3 if there is none)",
    )
    .argument("<name>")
    .argument("[message]", "JSON or plain text (default: read from standard input)")
    .option("--strict", "send it to the holder of a strict name");
  withMethodFlags(command)
    .addOption(timeoutOption("how long to wait for a service or an object (default: 5000)"))
    .action(async (name: string, argument: string | undefined, args: readonly string[]) => {
      const flags = command.opts<MessageFlags>();
      const message = await readMessageFor(flags, argument, args);
      const { strict = false, timeoutMs } = flags;
      const needs = { needsLeases: strict, target: flags.object ?? name };
      const work = runInCluster(command, needs, async ({ node, output, scope, signal }) => {
        if (isForMethod(flags)) {
          // This node is about to leave. An object skips calls whose caller is gone, so wait for its reply. A service's method
          // only has to start.
          const options = { timeoutMs, signal };
          await callMethod(node, flags, name, message, flags.service === true ? asOneWay(options) : options);
          return EXIT.ok;
        }
        const holder = strict
          ? await lookUpStrict(scope.strictNames, name, signal)
          : scope.names.whereis(name);
        if (holder === undefined) {
          output.notice(
            `No process holds the name ${JSON.stringify(name)}.${await serviceHint(node, name, strict)}`,
          );
          return EXIT.noTarget;
        }
        node.send(strict ? { strictName: name, scope: flags.scope } : { name, scope: flags.scope }, message);
        await node.flushed({ signal });
        return EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, [
    `send printer '{"print":"hello"}'`,
    "send thumbnails resize photo.jpg --service",
    `send home '{"call":"add","args":["milk"]}' --object list`,
  ]);
};
