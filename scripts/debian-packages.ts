import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** An unreachable package server must not hold the tests up for long. */
const TIMEOUT_MS = 120_000;
const SILENCE_SECONDS = 10;

/**
 * Unpacks packages of Debian or Ubuntu into a folder, with the libraries that the machine lacks. It needs no root and installs
 * nothing: apt gets its own lists and cache, and runs none of the machine's hooks. It reports and leaves out what it cannot get.
 */
export function unpackPackages(packages: readonly string[], folder: string): void {
  const work = `${folder}-apt`;
  rmSync(work, { recursive: true, force: true });
  for (const path of ["lists", "archives"]) mkdirSync(join(work, path, "partial"), { recursive: true });
  writeFileSync(join(work, "apt.conf"), configuration(work));
  const apt = (...words: string[]) =>
    spawnSync("apt-get", ["-qq", "-c", join(work, "apt.conf"), ...words], {
      encoding: "utf8",
      timeout: TIMEOUT_MS,
    });
  // One broken source makes this fail, although the others have the packages.
  apt("update");
  for (const name of packages) {
    const { error, status, stderr } = apt(
      "install",
      "--download-only",
      "--reinstall",
      "--no-install-recommends",
      name,
    );
    if (status !== 0)
      console.log(`Cannot download ${name}: ${error?.message ?? stderr.trim().split("\n").at(-1)}`);
  }
  for (const name of readdirSync(join(work, "archives")))
    if (name.endsWith(".deb")) spawnSync("dpkg-deb", ["--extract", join(work, "archives", name), folder]);
  rmSync(work, { recursive: true, force: true });
}

function configuration(work: string): string {
  return `#clear APT::Update;
#clear APT::Install;
#clear AptCli::Hooks;
Dir::State::Lists "${work}/lists";
Dir::State::extended_states "${work}/extended_states";
Dir::Cache "${work}";
Dir::Cache::archives "archives";
Dir::Cache::pkgcache "pkgcache.bin";
Dir::Cache::srcpkgcache "";
Dir::Log "${work}";
Debug::NoLocking "true";
Acquire::Languages "none";
Acquire::Retries "1";
Acquire::http::Timeout "${SILENCE_SECONDS}";
`;
}
