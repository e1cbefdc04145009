import { NoSuchNameError } from "../../kernel/errors/errors.ts";
import { type AddCommand, addExamples, runInCluster, timeoutOption, withCommonFlags } from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { formatValue } from "../format-values.ts";
import {
  callMethod,
  isForMethod,
  type MessageFlags,
  readMessageFor,
  serviceHint,
  withMethodFlags,
} from "../method-call.ts";

export const addCall: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("call"))
    .description("send a message to the holder of a name, a service or an object, and print its answer")
    .argument("<name>")
    .argument("[message]", "JSON or plain text (default: read from standard input)")
    .option("--strict", "call the holder of a strict name");
  withMethodFlags(command)
    .addOption(timeoutOption("how long to wait for the answer (default: 5000)"))
    .option("--json", "print the answer as JSON, even if it is text")
    .action(async (name: string, argument: string | undefined, args: readonly string[]) => {
      const flags = command.opts<MessageFlags>();
      const message = await readMessageFor(flags, argument, args);
      const { strict = false, timeoutMs } = flags;
      const needs = { needsLeases: strict, target: flags.object ?? name };
      const work = runInCluster(command, needs, async ({ json, node, output, signal }) => {
        const ofName = strict ? { strictName: name, scope: flags.scope } : { name, scope: flags.scope };
        const answer = await (isForMethod(flags)
          ? callMethod(node, flags, name, message, { timeoutMs, signal })
          : node.call(ofName, message, { timeoutMs, signal }).catch(async (error: unknown) => {
              if (error instanceof NoSuchNameError) error.message += await serviceHint(node, name, strict);
              throw error;
            }));
        if (json) output.document(answer ?? null);
        else if (answer !== undefined) output.line(formatValue(answer));
        return EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, [
    `call counter '{"add":5}'`,
    "call billing status --strict --timeout-ms 1000",
    "call pricing quote apple --service",
    `call pricing order '{"sku":"apple"}' --service --key user-7`,
    `call pricing quote apple --service --meta '{"tenant":"acme"}'`,
    "call home todos --object list",
    `call home '{"call":"add","args":["milk"]}' --object list`,
  ]);
};
