import { Argument } from "commander";
import { type AddCommand, addExamples, runInCluster, withCommonFlags } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import { formatGroupEvent, formatNameEvent, formatNodeEvent } from "../format-events.ts";
import type { CommandContext } from "../run-in-cluster.ts";

const WATCH_TARGETS = ["names", "groups", "nodes"] as const;

export const addWatch: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("watch"))
    .description("print the current state, then every change, until Ctrl-C")
    .addArgument(new Argument("[what]", "what to watch").choices(WATCH_TARGETS).default("names"))
    .argument("[key]", "watch only this name or group")
    .option("--json", "print each event as one line of JSON")
    .action(async (what: (typeof WATCH_TARGETS)[number], key?: string) => {
      if (what === "nodes" && key !== undefined) {
        throw new CommandError(EXIT.usage, `\`watch nodes\` accepts no key. Remove ${JSON.stringify(key)}.`);
      }
      const work = runInCluster(command, { mayBeAlone: true }, async (context) => {
        const { node, output, scope, signal } = context;
        output.detectClosedPipe();
        if (what === "names") await printEvents(context, scope.names.watch(key, { signal }), formatNameEvent);
        else if (what === "groups")
          await printEvents(context, scope.groups.watch(key, { signal }), formatGroupEvent);
        else await printEvents(context, node.watchNodes({ signal }), formatNodeEvent);
        return EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, ["watch", "watch groups workers", "watch nodes --json | jq -c .kind"]);
};

async function printEvents<E>(
  { json, output, signal }: CommandContext,
  events: AsyncIterable<E>,
  format: (event: E) => readonly string[],
): Promise<void> {
  for await (const event of events) {
    if (json) output.jsonLine(event);
    else for (const line of format(event)) output.line(line);
    await output.drained(signal);
  }
}
