import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import { unpackPackages } from "./debian-packages.ts";
import { filesUsedBy } from "./test-target.ts";

const UNPACKED = resolve(".tmp", "debian");
const WRAPPERS = resolve(".tmp", "bin");
/** Debian has a folder here for each version of PostgreSQL. */
const POSTGRES = "/usr/lib/postgresql";
/** Debian installs the sources of Go libraries here. */
export const DEBIAN_GOPATH = "/usr/share/gocode";

/** Debian installs servers in folders that are not on an ordinary user's PATH. */
export const TEST_PATH = [
  process.env["PATH"],
  "/usr/sbin",
  "/usr/local/bin",
  "/usr/local/sbin",
  WRAPPERS,
].join(delimiter);

/** The packages of the programs whose package has another name. */
const PACKAGES: Readonly<Record<string, { readonly apt: string; readonly brew: string }>> = {
  "redis-server": { apt: "redis-server", brew: "redis" },
  go: { apt: "golang-go", brew: "go" },
  postgres: { apt: "postgresql", brew: "postgresql" },
  chromium: { apt: "chromium-headless-shell", brew: "chromium" },
};

/** Returns what a test file and its helpers declare in lines such as `// Needs: nats-server, Linux`. */
export function needsOf(test: string): readonly string[] {
  return [...new Set(filesUsedBy(resolve(test)).flatMap(needsDeclaredIn))];
}

/** Hundreds of test files import the same helpers. */
const needsByFile = new Map<string, readonly string[]>();

function needsDeclaredIn(file: string): readonly string[] {
  const needs =
    needsByFile.get(file) ?? /^\/\/ Needs: (.+)$/m.exec(readFileSync(file, "utf8"))?.[1]?.split(", ") ?? [];
  needsByFile.set(file, needs);
  return needs;
}

/** Returns why this machine does not meet a need, with the remedy, or undefined if it does. */
export function whyUnmet(need: string, platform = process.platform): string | undefined {
  if (need === "Linux") return platform === "linux" ? undefined : "they need Linux";
  if (need === "POSIX")
    return platform === "win32" ? "they need POSIX signals or a shell. Run them in WSL" : undefined;
  if (need === "nats.go")
    return existsSync(join(DEBIAN_GOPATH, "src/github.com/nats-io/nats.go"))
      ? undefined
      : "they need Debian's NATS client for Go: sudo apt-get install golang-github-nats-io-go-nats-dev";
  if (isInstalled(need)) return undefined;
  const { apt = need, brew = need } = PACKAGES[need] ?? {};
  const command = platform === "darwin" ? `brew install ${brew}` : `sudo apt-get install ${apt}`;
  return `${need} is missing. Put it on the PATH, for example with: ${command}`;
}

/** Unpacks nats-server and redis-server into `.tmp/` if they are missing, and if apt can get them. */
export function provideServers(): void {
  const missing = ["nats-server", "redis-server"].filter((server) => !isInstalled(server));
  if (missing.length === 0 || !isInstalled("apt-get")) return;
  console.log(`Unpacking ${missing.join(" and ")} into .tmp/`);
  // The program redis-server is a link into the package redis-tools.
  unpackPackages(missing.includes("redis-server") ? [...missing, "redis-tools"] : missing, UNPACKED);
  mkdirSync(WRAPPERS, { recursive: true });
  for (const server of missing) {
    const path = [`usr/bin/${server}`, `usr/sbin/${server}`].find((each) => existsSync(join(UNPACKED, each)));
    if (path !== undefined) writeFileSync(join(WRAPPERS, server), wrapperOf(path), { mode: 0o755 });
  }
}

/** The wrapper keeps the unpacked libraries away from all other programs. */
function wrapperOf(path: string): string {
  return `#!/bin/sh
root=\${0%/*}/../debian
for folder in "$root"/usr/lib/*-linux-* "$root"/lib/*-linux-*; do
  export LD_LIBRARY_PATH="$folder\${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
done
exec "$root/${path}" "$@"
`;
}

function isInstalled(program: string): boolean {
  if (program === "chromium" && isInstalled("chromium-headless-shell")) return true;
  const versions = existsSync(POSTGRES) ? readdirSync(POSTGRES) : [];
  const folders = [
    ...TEST_PATH.split(delimiter),
    ...versions.map((version) => join(POSTGRES, version, "bin")),
  ];
  return folders.some((folder) => existsSync(join(folder, program)));
}
