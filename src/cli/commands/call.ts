import { MAX_TIMER_MS } from "../../kernel/clock.ts";
import {
  type AddCommand,
  addExamples,
  type CommonFlags,
  flagsOf,
  integerParser,
  runInCluster,
  withCommonFlags,
} from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { formatValue } from "../format-values.ts";
import { readMessage } from "../message.ts";
import { OBJECT_FLAG, objectAddress, objectMessage } from "../object-address.ts";

interface Flags extends CommonFlags {
  readonly object?: string;
  readonly strict?: boolean;
  readonly timeoutMs?: number;
}

export const addCall: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("call"))
    .description("send a message to the holder of a name and print its answer")
    .argument("<name>")
    .argument("[message]", "JSON or plain text (default: read from standard input)")
    .option("--strict", "call the holder of a strict name")
    .option(...OBJECT_FLAG)
    .option(
      "--timeout-ms <ms>",
      "how long to wait for the answer (default: 5000)",
      integerParser("--timeout-ms", 1, MAX_TIMER_MS),
    )
    .option("--json", "print the answer as JSON, even if it is text")
    .action(async (name: string, argument?: string) => {
      const message = await readMessage(argument);
      const flags = flagsOf<Flags>(command);
      const { object, strict = false, timeoutMs } = flags;
      const work = runInCluster(flags, { needsLeases: strict }, async ({ json, node, output, signal }) => {
        const ofName = strict ? { strictName: name, scope: flags.scope } : { name, scope: flags.scope };
        const answer = await (object === undefined
          ? node.call(ofName, message, { timeoutMs, signal })
          : node.call(objectAddress(node, object, name), objectMessage(message), { timeoutMs, signal }));
        if (json) output.document(answer ?? null);
        else if (answer !== undefined) output.line(formatValue(answer));
        return EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, [
    `call counter '{"add":5}'`,
    "call billing status --strict --timeout-ms 1000",
    "call home todos --object list",
    `call home '{"call":"add","args":["milk"]}' --object list`,
  ]);
};
