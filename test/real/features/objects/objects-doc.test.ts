import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { Programs } from "../../../support/program.ts";

test("the example program in the objects guide keeps its state between runs", async () => {
  const [, code = ""] = /```js\n([\s\S]*?)```/.exec(readFileSync("docs/objects.md", "utf8")) ?? [];
  const programs = new Programs("objects");
  try {
    const own = code
      .replace('"shop"', `"${programs.folder}"`)
      .replace('"./states"', `"${programs.folder}/states"`);
    for (const [run, printed] of ["1\n[ 'milk' ]\n", "2\n[ 'milk', 'milk' ]\n"].entries()) {
      const program = programs.run(`run-${run}`, own);
      expect(await program.ended()).toBe(0);
      expect(program.stdout).toBe(printed);
    }
  } finally {
    programs.end();
  }
});
