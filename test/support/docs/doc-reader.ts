import { chmod, mkdir, readFile, writeFile } from "node:fs/promises";
import { delimiter, join, resolve } from "node:path";
import manifest from "../../../package.json" with { type: "json" };
import { freePort } from "../network/free-port.ts";
import type { PackedArchive } from "../package/packed-archive.ts";
import { SHORT_LIVED_FLAGS } from "../processes/node-flags.ts";
import { OsProcess } from "../processes/os-process.ts";

/**
 * Shell wrappers for `node` and `npx`. Both use `exec`, so that signals reach the program itself. package.slow.test.ts
 * covers the real `npx`.
 */
const SHIMS = {
  node: `exec "${process.execPath}" ${SHORT_LIVED_FLAGS.join(" ")} "$@"`,
  npx: `name=$1; shift
[ "$name" = rollcall ] && exec node node_modules/rollcall/${manifest.bin.rollcall} "$@"
[ "$name" = tsx ] && [ "$1" != --test ] && exec node --import tsx "$@"
exec "${resolve("node_modules/.bin")}/$name" "$@"`,
};

/** Extracts a doc page's code blocks: `sh` blocks as single commands, and the others, except `text`, as files. */
export function codeOf(text: string): { files: readonly string[]; commands: readonly string[] } {
  const blocks = [...text.matchAll(/^ *```(\w*)\n(.*?)^ *```/gms)]
    .filter(([, language]) => language !== "text")
    .map(([, language, code = ""]) => ({
      isShell: language === "sh",
      code,
    }));
  return {
    files: blocks.filter(({ isShell }) => !isShell).map(({ code }) => code),
    commands: blocks.filter(({ isShell }) => isShell).flatMap(({ code }) => code.trim().split(/(?<!\\)\n/)),
  };
}

/**
 * Executes a doc page in a project that has the npm package installed. It saves files and runs commands exactly as
 * documented, except that it replaces ports with free ones.
 */
export class DocReader implements AsyncDisposable {
  readonly folder: string;
  readonly env: NodeJS.ProcessEnv;
  readonly #text: string;
  readonly #code: ReturnType<typeof codeOf>;
  readonly #used = new Set<string>();
  readonly #ports = new Map<number, number>();
  readonly #started: OsProcess[] = [];

  private constructor(text: string, folder: string, busPort: number) {
    this.#text = text;
    this.#code = codeOf(text);
    this.folder = folder;
    const inherited = Object.entries(process.env).filter(([name]) => !/^(NATS|REDIS|ROLLCALL)_/.test(name));
    this.env = {
      ...Object.fromEntries(inherited),
      PATH: `${join(folder, ".bin")}${delimiter}${process.env["PATH"]}`,
      ROLLCALL_BUS_PORT: `${busPort}`,
    };
  }

  /** Installs Rollcall's dependencies, and the packages that the page tells its reader to install. */
  static async open(archive: PackedArchive, page: string): Promise<DocReader> {
    const text = await readFile(page, "utf8");
    const extras = [...text.matchAll(/npm install ([^`\n]+)/g)]
      .flatMap(([, names = ""]) => names.split(" "))
      .filter((name) => /^(@types\/)?[a-z][a-z-]*$/.test(name));
    const { dependencies, optionalDependencies } = manifest;
    const own = Object.keys({ ...dependencies, ...optionalDependencies });
    const folder = await archive.install([...own, ...extras]);
    await mkdir(join(folder, ".bin"));
    for (const [name, script] of Object.entries(SHIMS)) {
      await writeFile(join(folder, ".bin", name), `#!/bin/sh\n${script}\n`);
      await chmod(join(folder, ".bin", name), 0o755);
    }
    return new DocReader(text, folder, await freePort());
  }

  /** The files and commands of the page's code blocks that have not been used yet. */
  get unused(): readonly string[] {
    return [...this.#code.files, ...this.#code.commands].filter((code) => !this.#used.has(code));
  }

  /** Returns the free port that replaces a documented port in all later commands. */
  async port(printed: number): Promise<number> {
    const port = this.#ports.get(printed) ?? (await freePort());
    this.#ports.set(printed, port);
    return port;
  }

  /** Saves a code block as a file: the block whose first line names the file, or else the first unused one. */
  async save(name: string): Promise<void> {
    const { files } = this.#code;
    const code =
      files.find((file) => file.split("\n", 1)[0]?.includes(name)) ??
      files.find((file) => !this.#used.has(file));
    if (code === undefined) throw new Error(`The page has no code for ${name}.`);
    this.#used.add(code);
    await writeFile(join(this.folder, name), code);
  }

  /** Returns the documented command with this prefix, from a code block or inline code, and marks it as used. */
  command(start: string): string {
    const inline = [...this.#text.matchAll(/(?<!`)`([^`\n]+)`/g)].map(([, code = ""]) => code);
    const command = [...this.#code.commands, ...inline].find((each) => each.startsWith(start));
    if (command === undefined) throw new Error(`The page has no command that starts with ${start}.`);
    this.#used.add(command);
    return command;
  }

  /** Starts a documented command in its own process. */
  start(start: string, placeholders: Readonly<Record<string, string>> = {}): OsProcess {
    return this.shell(
      this.command(start).replace(
        /\w+/g,
        (word) => `${placeholders[word] ?? this.#ports.get(Number(word)) ?? word}`,
      ),
    );
  }

  /** Runs a documented command and returns its output. Throws if the command fails. */
  async run(start: string, placeholders: Readonly<Record<string, string>> = {}): Promise<string> {
    const program = this.start(start, placeholders);
    const code = await program.ended();
    if (code !== 0) throw new Error(`${start} ended with ${code}: ${program.output}`);
    return program.output;
  }

  /** Starts any shell command, whether or not the page documents it. */
  shell(command: string): OsProcess {
    // A minimal system has `kill` only as a builtin of the shell.
    const line = command.startsWith("kill ") ? command : `exec env ${command}`;
    const program = new OsProcess([line], { cwd: this.folder, env: this.env }, ["sh", "-c"]);
    this.#started.push(program);
    return program;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#started.map((program) => program.kill()));
  }
}
