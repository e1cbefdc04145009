// Needs: postgres

import { execFile } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { Client } from "pg";
import { eventually } from "../eventually.ts";
import { placeFor, type ServerPlace, ServerProcess } from "./server-process.ts";

const run = promisify(execFile);

/** Where Debian installs the programs of each PostgreSQL version. */
const VERSIONS = "/usr/lib/postgresql";
/** PostgreSQL refuses to run as root, so run it as the user that Debian's package creates. */
const AS_OTHER_USER = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"];

/** A real PostgreSQL server on a loopback port, with its own data directory. */
export class PostgresServer extends ServerProcess {
  static async start(config?: string): Promise<PostgresServer> {
    const server = new PostgresServer(await placeFor("postgres"));
    try {
      await server.#makeData();
    } catch (error) {
      await server[Symbol.asyncDispose]();
      throw error;
    }
    return server.begin(config);
  }

  /** Starts a standby from a copy of this server. It gets no later changes, like one whose replication lags. */
  async startStandby(config?: string): Promise<PostgresServer> {
    const standby = new PostgresServer(await placeFor("postgres"));
    if (isRoot()) await run("chown", ["postgres:", standby.directory]);
    const options = ["-d", this.url, "-D", standby.#data, "--checkpoint=fast", "--no-sync"];
    const [program, ...words] = asUser(programOf("pg_basebackup"), ...options);
    await run(program, words, { cwd: standby.directory });
    await writeFile(join(standby.#data, "standby.signal"), "");
    return standby.begin(config);
  }

  private constructor(place: ServerPlace) {
    super(place);
  }

  get url(): string {
    return `postgres://rollcall@127.0.0.1:${this.port}/postgres`;
  }

  /** Runs a query on a new connection. */
  async ask(
    text: string,
    values: unknown[] = [],
    url = this.url,
  ): Promise<readonly Readonly<Record<string, unknown>>[]> {
    const client = new Client({ connectionString: url });
    client.on("error", () => undefined);
    try {
      await client.connect();
      return (await client.query(text, values)).rows;
    } finally {
      await client.end();
    }
  }

  /**
   * Stops the server with SIGQUIT, because SIGKILL would leak shared memory until the next reboot. `run()` starts it
   * again.
   */
  async stop(): Promise<void> {
    const { pid } = this;
    this.signal("SIGQUIT");
    await eventually(() => pid === undefined || !isRunning(pid));
  }

  /** Like `pg_ctl restart -m fast`. */
  async restartCleanly(): Promise<void> {
    this.signal("SIGINT");
    await this.run();
  }

  /** Kills one backend. The server then ends all others and recovers as after a crash, but keeps its start time. */
  async crashBackend(): Promise<void> {
    const client = new Client({ connectionString: this.url }).on("error", () => undefined);
    const witness = new Client({ connectionString: this.url });
    const hasEnded = new Promise((resolve) => witness.on("error", resolve));
    await Promise.all([client.connect(), witness.connect()]);
    process.kill((await client.query("SELECT pg_backend_pid() AS pid")).rows[0].pid, "SIGKILL");
    await hasEnded;
    await eventually(() => this.answers());
  }

  /** Returns the output of `pg_dump`, as statements that any client can run. */
  async dump(url: string, ...options: string[]): Promise<string> {
    const { stdout } = await run(programOf("pg_dump"), ["--inserts", ...options, url]);
    return stdout.replaceAll(/^\\(un)?restrict .*$/gm, "");
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    await super[Symbol.asyncDispose]();
  }

  protected override command(configFile: string): readonly [string, ...string[]] {
    return asUser(programOf("postgres"), "-D", this.#data, "-c", `config_file=${configFile}`);
  }

  protected override configuration(config: string): readonly string[] {
    return [
      "listen_addresses = '127.0.0.1'",
      `port = ${this.port}`,
      "unix_socket_directories = ''",
      // Without fsync, only a machine crash loses data. Killing the server does not.
      "fsync = off",
      // A pool keeps idle connections for ten seconds, so a fast run of one test file can pass the default of 100.
      "max_connections = 200",
      config,
    ];
  }

  protected override answers(): Promise<boolean> {
    return this.ask("SELECT 1").then(
      () => true,
      () => false,
    );
  }

  get #data(): string {
    return join(this.directory, "data");
  }

  async #makeData(): Promise<void> {
    if (isRoot()) await run("chown", ["postgres:", this.directory]);
    const options = ["--username=rollcall", "--auth=trust", "--encoding=UTF8", "--locale=C", "--no-sync"];
    const [program, ...words] = asUser(programOf("initdb"), "-D", this.#data, ...options);
    await run(program, words, { cwd: this.directory });
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

function isRoot(): boolean {
  return process.getuid?.() === 0;
}

function asUser(program: string, ...words: readonly string[]): readonly [string, ...string[]] {
  const [first = program, ...rest] = [...(isRoot() ? AS_OTHER_USER : []), program];
  return [first, ...rest, ...words];
}

/** `POSTGRES_BIN` chooses another installation than Debian's newest. */
function programOf(name: string): string {
  const { POSTGRES_BIN } = process.env;
  if (POSTGRES_BIN) return join(POSTGRES_BIN, name);
  const versions = existsSync(VERSIONS) ? readdirSync(VERSIONS) : [];
  const newest = versions.sort((one, other) => Number(other) - Number(one))[0];
  return newest === undefined ? name : join(VERSIONS, newest, "bin", name);
}
