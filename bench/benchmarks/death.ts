// `disconnectGraceMs` bounds this figure.
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { startNode } from "../../src/index.ts";
import { erlangDeath } from "../baselines/erlang.ts";
import { type Benchmark, type Contestant, type Part, PLACES, type Place } from "../contest.ts";
import { until } from "../measuring/arrivals.ts";
import { ADVISORIES, nodeOptions, type VictimSetup } from "../programs/victim-setup.ts";

const PROGRAM = fileURLToPath(new URL("../programs/victim.js", import.meta.url));

/** The nodes' account is told of the end of each of its connections. */
const ADVISING = `accounts {
  BENCH: { users: [ { user: bench, password: bench } ]
    imports: [ { stream: { account: SYS, subject: "$SYS.ACCOUNT.BENCH.DISCONNECT" }, to: "${ADVISORIES}" } ] }
  SYS: { users: [ { user: sys, password: sys } ]
    exports: [ { stream: "$SYS.ACCOUNT.*.DISCONNECT", account_token_position: 3 } ] }
}
no_auth_user: bench
system_account: SYS`;

function killing(name: string, advised: boolean, settings: string): Contestant {
  return {
    name,
    does: `SIGKILL of the process of a fourth node, until its names are gone on the three others; ${settings}`,
    async open({ index, url, keep }: Place): Promise<Part> {
      const cluster = advised ? "advised" : "default";
      const started = await startNode({
        ...nodeOptions({ url, cluster, names: 0, advised }),
        name: `witness-${index}`,
      });
      const node = keep(started);
      await until(() => node.nodes().length === PLACES);
      let victim: ChildProcess | undefined;
      return {
        async prepare({ items }) {
          const setup: VictimSetup = { url, cluster, names: items, advised };
          if (index === 0) victim = fork(PROGRAM, [JSON.stringify(setup)], { execArgv: [] });
          await until(() => node.names.count() === items, 20);
        },
        async send() {
          victim?.kill("SIGKILL");
        },
        arrived: () => until(() => node.names.count() === 0),
        async clear() {
          if (victim?.exitCode === null && victim.signalCode === null) await once(victim, "exit");
        },
      };
    },
  };
}

export const death: Benchmark = {
  name: "death",
  what: "a killed node's names are gone on all others. An item is one of its names",
  unit: "ms",
  better: "less",
  items: { full: 1_000, quick: 100 },
  servers: { natsConfig: ADVISING },
  ours: killing("rollcall", true, "with advisories of NATS, and a disconnectGraceMs of 0"),
  references: [killing("Rollcall by default", false, "all settings have their defaults"), ...erlangDeath],
};
