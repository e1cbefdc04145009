import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  type NodeOptions,
  natsBus,
  startNode,
} from "../../src/index.ts";
import { killOnExit } from "../../test/support/processes/kill-on-exit.ts";
import { patientLogger } from "../leases.ts";
import { processorMs } from "../measuring/event-loop.ts";
import { PATIENCE_MS, PlainPair } from "./plain.ts";

/** Of processor time, so that a busy machine has no more churn for each operation than an idle one. */
const CHURN_EVERY_MS = 10;
const SCRIPT = fileURLToPath(new URL("script.js", import.meta.url));
/** Node.js cannot read the processor time of a child, so the child writes it to its fourth stream. */
const REPORT_COST = `data:text/javascript,import { writeSync } from "node:fs";
  process.on("exit", () => writeSync(3, JSON.stringify(process.cpuUsage())));`;

export interface Surroundings {
  readonly natsUrl: string;
  readonly redisUrls: readonly string[];
  readonly postgresUrl: string | undefined;
  /** Empty, and removed after the suite. */
  readonly folder: string;
  /** The built package. */
  readonly dist: string;
}

/** Two nodes and two plain connections in this process. Rows act in the east, and what they read or call is in the west. */
export class Stage {
  #childrenMs = 0;

  private constructor(
    readonly around: Surroundings,
    readonly east: ClusterNode,
    readonly west: ClusterNode,
    readonly plain: PlainPair,
  ) {}

  static async start(around: Surroundings, cluster: string): Promise<Stage> {
    const [east, west] = [await startOn(around, { cluster }), await startOn(around, { cluster })];
    return new Stage(around, east, west, await PlainPair.connect(around.natsUrl, cluster));
  }

  /** Of this process, and of the programs that it has run. */
  get processorMs(): number {
    return processorMs() + this.#childrenMs;
  }

  /** Resolves when both sides have all that was sent. */
  async settle(): Promise<void> {
    const patience = { timeoutMs: PATIENCE_MS };
    await Promise.all([this.east.settled(patience), this.west.settled(patience), this.plain.flush()]);
  }

  /** Clients come and go in the west, each with a name, a group and a presence. Returns a function that ends that. */
  startChurn(): () => Promise<void> {
    const { west } = this;
    const presence = createPresence(createPubSub(west));
    const comeAndGo = async (): Promise<void> => {
      const client = west.spawn();
      west.groups.join("visitors", client);
      presence.track(client, "lobby", client.pid);
      await west.names.register(`visitor:${client.pid}`, client, { timeoutMs: PATIENCE_MS });
      client.exit();
    };
    let last = Promise.resolve();
    let dueMs = 0;
    const timer = setInterval(() => {
      if (processorMs() < dueMs) return;
      dueMs = processorMs() + CHURN_EVERY_MS;
      last = last.then(comeAndGo);
    }, CHURN_EVERY_MS);
    return () => {
      clearInterval(timer);
      return last;
    };
  }

  /** Runs the `rollcall` command in this cluster, and returns its output. */
  command(words: readonly string[], input = ""): Promise<string> {
    return this.#run([join(this.around.dist, "cli", "main.js"), ...words], input);
  }

  /** Runs `script.ts`, and returns its output. */
  script(words: readonly string[], input = ""): Promise<string> {
    return this.#run([SCRIPT, ...words], input);
  }

  async #run(words: readonly string[], input: string): Promise<string> {
    const child = spawn(process.execPath, ["--import", REPORT_COST, ...words], {
      env: { NATS_URL: this.around.natsUrl, ROLLCALL_CLUSTER: this.east.cluster, TMPDIR: this.around.folder },
      stdio: ["pipe", "pipe", "pipe", "pipe"],
    });
    killOnExit(child);
    child.stdin.end(input);
    const streams = child.stdio.slice(1).map((stream) => text(stream as Readable));
    const [[code], output = "", errors, cost = ""] = await Promise.all([once(child, "close"), ...streams]);
    if (code !== 0) throw new Error(`${words.join(" ")} exited with ${code}: ${errors}`);
    const { system, user } = JSON.parse(cost) as NodeJS.CpuUsage;
    this.#childrenMs += (system + user) / 1_000;
    return output;
  }
}

export function startOn(
  { natsUrl }: Surroundings,
  options: Pick<NodeOptions, "cluster" | "leases">,
): Promise<ClusterNode> {
  return startNode({
    bus: natsBus({ servers: natsUrl }),
    logger: patientLogger,
    limits: { callMs: PATIENCE_MS },
    ...options,
  });
}
