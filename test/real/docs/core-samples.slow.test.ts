import { transformWithOxc } from "vite";
import { afterAll, test } from "vitest";
import { CORE_PAGES, samplesOf } from "../../support/docs/core-pages.ts";
import { Programs } from "../../support/docs/sample-runner.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { OsProcess } from "../../support/processes/os-process.ts";

const programs = new Programs("core-samples");
afterAll(() => programs.end());

for (const [index, { page, heading, language, code, output }] of CORE_PAGES.flatMap(samplesOf).entries())
  test.concurrent(`${page}: the sample "${heading}" prints its output`, async ({ expect }) => {
    // On a shared embedded bus, the end of the sample that hosts it would disconnect the others.
    const env = { ROLLCALL_BUS_PORT: `${await freePort()}` };
    const script = language === "ts" ? (await transformWithOxc(code, "sample.ts")).code : code;
    await using program = new OsProcess([programs.write(`${index}.mjs`, script)], { env });
    await eventually(() => program.hasEnded, { what: () => `the sample's end, after ${program.output}` });
    expect(await program.ended(), program.output).toBe(0);
    expect(program.stdout, program.stderr).toBe(output);
  });
