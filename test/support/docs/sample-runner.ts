import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { OsProcess } from "../processes/os-process.ts";

/**
 * Runs code samples as a user would: in separate OS processes that import the built package by name. The files are
 * written inside the package, where that name resolves to the build.
 */
export class Programs {
  readonly folder: string;
  readonly #programs: OsProcess[] = [];

  constructor(what: string) {
    mkdirSync(".tmp", { recursive: true });
    this.folder = mkdtempSync(join(".tmp", `${what}-`));
  }

  write(name: string, text: string): string {
    const file = join(this.folder, name);
    writeFileSync(file, text);
    return file;
  }

  run(name: string, code: string, ...words: string[]): OsProcess {
    const program = new OsProcess([this.write(`${name}.mjs`, code), ...words]);
    this.#programs.push(program);
    return program;
  }

  end(): void {
    for (const program of this.#programs) program.signal("SIGKILL");
    rmSync(this.folder, { recursive: true, force: true });
  }
}
