import { execFile } from "node:child_process";
import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import manifest from "../../package.json" with { type: "json" };

const run = promisify(execFile);
const ROOT = fileURLToPath(new URL("../../", import.meta.url));

/** The result of `npm pack`, and temporary projects that have it installed. */
export class PackedArchive {
  readonly file: string;
  readonly #folder: string;

  private constructor(folder: string) {
    this.#folder = folder;
    this.file = join(folder, `rollcall-${manifest.version}.tgz`);
  }

  static async create(): Promise<PackedArchive> {
    const folder = await mkdtemp(join(tmpdir(), "rollcall-package-"));
    await run("npm", ["pack", "--ignore-scripts", "--pack-destination", folder], { cwd: ROOT });
    return new PackedArchive(folder);
  }

  newFolder(): Promise<string> {
    return mkdtemp(join(this.#folder, "project-"));
  }

  /** Like `npm install`, but links this repository's copies of the other packages, so that tests need no registry. */
  async install(packages: readonly string[]): Promise<string> {
    const folder = await this.newFolder();
    const own = join(folder, "node_modules", "rollcall");
    await mkdir(own, { recursive: true });
    await run("tar", ["-xzf", this.file, "--strip-components=1", "-C", own]);
    for (const name of new Set(packages)) {
      const link = join(folder, "node_modules", name);
      await mkdir(dirname(link), { recursive: true });
      await symlink(join(ROOT, "node_modules", name), link);
    }
    await writeFile(join(folder, "package.json"), JSON.stringify({ dependencies: { rollcall: "*" } }));
    return folder;
  }

  remove(): Promise<void> {
    return rm(this.#folder, { recursive: true });
  }
}
