import { programOf } from "../../programs/program.ts";
import { environmentOf } from "../cli/command.ts";
import { NatsServer } from "../servers/nats-server.ts";
import { OsProcess } from "./os-process.ts";

const PROGRAM = new URL("./troubled-node.ts", import.meta.url);

/** The row that leads each list of an inspection: its node's name, and its label or topic. */
export const TROUBLES = {
  running: { node: "game-1", culprit: "chargeCard" },
  mailboxes: { node: "game-1", culprit: "saveScore" },
  counts: { node: "game-2", culprit: "playerSession" },
  broadcasts: { node: "game-3", culprit: "arena:7" },
  stalls: { node: "game-3", culprit: "rankPlayers" },
} as const;

/**
 * A game server of three OS processes on NATS, with a stuck handler, a growing mailbox, 65,000 leaked processes, a hot
 * topic, and a handler that has blocked the event loop once.
 */
export class TroubledCluster implements AsyncDisposable {
  /** The environment with which a command or another node joins the cluster. */
  readonly variables: { readonly NATS_URL: string; readonly ROLLCALL_CLUSTER: string };
  /** The processes of `game-1`, `game-2` and `game-3`. */
  readonly processes: readonly OsProcess[];
  readonly #server: NatsServer;

  private constructor(server: NatsServer, program: URL) {
    this.#server = server;
    this.variables = { NATS_URL: server.url, ROLLCALL_CLUSTER: "game" };
    const env = environmentOf(this.variables);
    this.processes = ["game-1", "game-2", "game-3"].map(
      (name) => new OsProcess([programOf(program), name], { env }),
    );
  }

  /** Resolves when all troubles are present. Another `program` plants other troubles. */
  static async open(program = PROGRAM): Promise<TroubledCluster> {
    const cluster = new TroubledCluster(await NatsServer.start(), program);
    try {
      await Promise.all(cluster.processes.map((each) => each.says("troubles planted")));
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.processes.map((each) => each.kill()));
    await this.#server[Symbol.asyncDispose]();
  }
}
