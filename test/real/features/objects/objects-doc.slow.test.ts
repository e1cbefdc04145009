import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { Programs } from "../../../support/docs/sample-runner.ts";

test("the example program in the objects guide keeps its state between runs", async () => {
  const [, code = ""] = /```js\n([\s\S]*?)```/.exec(readFileSync("docs/objects.md", "utf8")) ?? [];
  const programs = new Programs("objects");
  try {
    const own = code
      .replaceAll("Environment()", `Environment({ ROLLCALL_CLUSTER: "${programs.folder}" })`)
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

test("the TypeScript samples in the objects guide compile with the documented settings", async () => {
  const programs = new Programs("objects");
  onTestFinished(() => programs.end());
  const blocks = readFileSync("docs/objects.md", "utf8").matchAll(/```ts\n(.*?)```/gs);
  const samples = [...blocks].map(([, code]) => code);
  expect(samples.length).toBeGreaterThan(1);
  const head = `import { CallFailedError, type ClusterNode, defineObject } from "rollcall";
declare const node: ClusterNode;`;
  // The last sample defines the type that the earlier one calls.
  programs.write("samples.ts", [head, ...samples.reverse()].join("\n"));
  const [, settings = ""] = /```json\n(.*?)```/s.exec(readFileSync("docs/options.md", "utf8")) ?? [];
  programs.write("tsconfig.json", settings);
  const compiler = ["node_modules/typescript/bin/tsc", "--noEmit", "-p", programs.folder];
  const compiled = await promisify(execFile)(process.execPath, compiler).catch((error: unknown) => error);
  expect(compiled).toMatchObject({ stdout: "" });
  expect(compiled).not.toBeInstanceOf(Error);
});
