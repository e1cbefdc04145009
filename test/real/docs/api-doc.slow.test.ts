import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { RunningNode } from "../../../src/api/running-node.ts";
import { NodePresence } from "../../../src/features/pubsub/node-presence.ts";
import { NodePubSub } from "../../../src/features/pubsub/node-pubsub.ts";
import * as rollcall from "../../../src/index.ts";
import { parseOptions } from "../../../src/node/options.ts";
import { ScopeGroups } from "../../../src/node/scopes/scope-groups.ts";
import { ScopeNames } from "../../../src/node/scopes/scope-names.ts";
import { ScopeStrictNames } from "../../../src/node/strict/scope-strict-names.ts";
import { NO_LEASES } from "../../../src/node/strict/stats.ts";
import type { Lease, StrictHolder, StrictRegisterOptions } from "../../../src/node/strict/types.ts";
import { SIMULATE_OPTIONS } from "../../../src/testing/simulate.ts";
import { Simulation } from "../../../src/testing/simulation.ts";
import * as testing from "../../../src/testing.ts";
import { CORE_PAGES, samplesOf } from "../../support/docs/core-pages.ts";
import { documentedSettings, writeDocSamples } from "../../support/docs/doc-samples.ts";
import { defaultsIn } from "../../support/docs/documented-defaults.ts";
import { Programs } from "../../support/docs/sample-runner.ts";
import type { OsProcess } from "../../support/processes/os-process.ts";

const page = (name: string): string => readFileSync(`docs/${name}`, "utf8");

/** The pages whose code is compiled and run here. */
const REFERENCE_PAGES = [
  "options.md",
  "nats.md",
  "services.md",
  "processes.md",
  "names.md",
  "groups.md",
  "locks.md",
  "streams.md",
  "stopping.md",
];

const REFERENCE = REFERENCE_PAGES.map(page).join("\n");

const USERS_PAGES = readdirSync("docs", { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(".md") && !name.startsWith("internals"))
  .map(page)
  .join("\n");

function blocks(language: string): readonly string[] {
  const found = REFERENCE.matchAll(new RegExp(`\`\`\`${language}\\n([\\s\\S]*?)\`\`\``, "g"));
  return [...found].map((match) => match[1] ?? "");
}

/** The text under a heading of the first or second level, up to the next such heading. */
function section(heading: string): string {
  return REFERENCE.split(/^##? /m).find((text) => text.startsWith(`${heading}\n`)) ?? "";
}

/** Returns the runnable program under this heading. */
function programUnder(heading: string): string {
  return /```js\n([\s\S]*?)```/.exec(section(heading))?.[1] ?? "";
}

function isDocumented(name: string, text: string): boolean {
  return new RegExp(`\`(node\\.)?${name}[\`(<]`).test(text);
}

/** Whether the text lists this name as a field. */
function isField(name: string, text: string): boolean {
  return new RegExp(`\`\\{ [^\`]*\\b${name}\\b[^\`]*\\}\``).test(text);
}

const LEASE: Record<Exclude<keyof Lease, symbol>, true> = {
  ...{ name: true, pid: true, token: true, signal: true },
  ...{ isHeld: true, remainingMs: true, release: true },
};
const STRICT_REGISTER: Record<keyof StrictRegisterOptions, true> = {
  ...{ meta: true, wait: true, onLost: true, duringDrain: true, timeoutMs: true, signal: true },
};
const HOLDER: Record<keyof StrictHolder, true> = { pid: true, node: true, token: true, meta: true };
const REPORT: Record<keyof testing.SimulationReport, true> = { seeds: true, events: true, virtualMs: true };
const LINE: Record<keyof testing.SimulationLine, true> = { atMs: true, who: true, what: true };

describe("the API reference", () => {
  let programs: Programs;

  beforeEach(() => {
    programs = new Programs("api");
  });

  afterEach(() => programs.end());

  /** Runs the program in its own cluster, because other runs on this machine may use the same program. */
  function runUnder(heading: string): OsProcess {
    const code = programUnder(heading).replaceAll(
      "Environment()",
      `Environment({ ROLLCALL_CLUSTER: "${programs.folder}" })`,
    );
    return programs.run("program", code);
  }

  test("code fragments in the API reference compile with the documented compiler settings", async () => {
    const pages = REFERENCE_PAGES.map((name) => `docs/${name}`);
    expect(writeDocSamples(pages, programs.folder).length).toBeGreaterThan(10);
    programs.write("tsconfig.json", JSON.stringify(documentedSettings()));
    const compiler = ["node_modules/typescript/bin/tsc", "--noEmit", "-p", programs.folder];
    const compiled = await promisify(execFile)(process.execPath, compiler).catch((error: unknown) => error);
    expect(compiled).toMatchObject({ stdout: "" });
    expect(compiled).not.toBeInstanceOf(Error);
  });

  test("every complete program in the API reference is run by a test", () => {
    // `core-samples.slow.test.ts` runs those of the core pages.
    const run = [
      ...CORE_PAGES.flatMap(samplesOf)
        .filter(({ language }) => language === "js")
        .map(({ code }) => code),
      ...["Stopping", "The order of shutdown"].map(programUnder),
    ];
    expect(blocks("js")).toEqual(run);
  });

  test("the API reference lists the default of every setting", () => {
    const { failureDetection, limits } = parseOptions({ cluster: "any" });
    expect(defaultsIn(page("options.md"))).toEqual({ ...failureDetection, ...limits });
  });

  test("the long-running program in the API reference shuts down cleanly when interrupted", async () => {
    const program = runUnder("Stopping");
    await program.says("up");
    await delay(1_500);
    expect(program.hasEnded).toBe(false);
    program.signal("SIGINT");
    await program.says("closed: stopped");
    expect(await program.ended()).toBe(0);
  });

  test("the API reference covers every export and method", () => {
    const methods = [
      RunningNode,
      ScopeNames,
      ScopeStrictNames,
      ScopeGroups,
      NodePubSub,
      NodePresence,
      Simulation,
    ].flatMap(({ prototype }) =>
      Object.getOwnPropertyNames(prototype).filter((name) => name !== "constructor"),
    );
    expect(methods.length).toBeGreaterThan(35);
    const names = [...Object.keys(rollcall).filter((name) => name !== "RollcallError"), ...methods];
    expect(names.filter((name) => !isDocumented(name, USERS_PAGES))).toEqual([]);
  });

  test("the API reference covers every method, option and statistic of the lease API", () => {
    const strictNames = page("locks.md");
    const documented = [...Object.keys(LEASE), ...Object.keys(STRICT_REGISTER)];
    expect(documented.filter((name) => !isDocumented(name, strictNames))).toEqual([]);
    expect(Object.keys(HOLDER).filter((name) => !isField(name, strictNames))).toEqual([]);
    expect(Object.keys(NO_LEASES).filter((name) => !isDocumented(name, USERS_PAGES))).toEqual([]);
  });

  test("the API reference covers every export, type and option of `rollcall/testing`", () => {
    const ofTesting = page("testing.md");
    const exported = readFileSync("src/testing.ts", "utf8").matchAll(/\{([^}]+)\}/g);
    const names = [...exported].flatMap(([, list = ""]) => list.match(/\w+/g) ?? []);
    expect(names).toEqual(expect.arrayContaining([...Object.keys(testing), "SimulateOptions", "Simulation"]));
    const documented = [
      ...names.filter((name) => name !== "type"),
      ...Object.keys(SIMULATE_OPTIONS),
      ...Object.getOwnPropertyNames(Simulation.prototype).filter((name) => name !== "constructor"),
    ];
    expect(documented.length).toBeGreaterThan(30);
    expect(documented.filter((name) => !isDocumented(name, ofTesting))).toEqual([]);
    const fields = [...Object.keys(REPORT), ...Object.keys(LINE)];
    expect(fields.filter((name) => !isField(name, ofTesting))).toEqual([]);
  });
});
