import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { inject } from "vitest";
import manifest from "../../../package.json" with { type: "json" };

const run = promisify(execFile);
const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const FILE_NAME = `rollcall-${manifest.version}.tgz`;

/** Returns the path of the archive. Runs `npm pack` unless another test file of this run has done so. */
async function packOnce(): Promise<string> {
  const file = join(inject("programs"), FILE_NAME);
  if (existsSync(file)) return file;
  // Workers may pack at the same time, and none must see a partial archive.
  const draft = await mkdtemp(`${file}-`);
  await run("npm", ["pack", "--ignore-scripts", "--pack-destination", draft], { cwd: ROOT });
  await rename(join(draft, FILE_NAME), file);
  return file;
}

/** The result of `npm pack`, and temporary projects that have it installed. */
export class PackedArchive {
  readonly file: string;
  readonly #folder: string;

  private constructor(file: string, folder: string) {
    this.#folder = folder;
    this.file = file;
  }

  static async create(): Promise<PackedArchive> {
    return new PackedArchive(await packOnce(), await mkdtemp(join(tmpdir(), "rollcall-package-")));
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
