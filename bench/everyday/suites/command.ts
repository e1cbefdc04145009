import type { Suite } from "../suite.ts";
import { addUsers } from "../users.ts";

const PAGE = 1_000;
const NAME = "user:7";

export const command: Suite = {
  name: "command",
  unit: "names and members",
  sizes: [1_000, 100_000],
  async open(stage, size) {
    const { plain } = stage;
    const users = await addUsers(stage, size);
    const all = [...users.values()];
    const pid = `${users.get(NAME)?.pid}`;
    plain.serve("echo", (message: unknown) => message);
    plain.serve("whereis", (name: string) => users.get(name));
    plain.serve("names", (number: number) => all.slice(number * PAGE, (number + 1) * PAGE));
    const hasAll = (output: string): boolean => output.split("user:").length === size + 1;
    return [
      {
        name: "rollcall call",
        ours: async () => Number(await stage.command(["call", NAME, "42"])) === 42,
        beside: "a script with one request",
        baseline: async () => Number(await stage.script(["ask", "echo", "42"])) === 42,
      },
      {
        name: "rollcall whereis",
        ours: async () => (await stage.command(["whereis", NAME, "--json"])).includes(pid),
        beside: "a script with one request",
        baseline: async () => (await stage.script(["ask", "whereis", JSON.stringify(NAME)])).includes(pid),
      },
      {
        name: "rollcall names",
        ours: async () => hasAll(await stage.command(["names"])),
        beside: "a script that prints pages",
        baseline: async () => hasAll(await stage.script(["pages", "names"])),
      },
    ];
  },
};
