// Erlang's nodes connect over loopback. A round or warm-up has at most 2,000 registrations, 300 messages or 0.1 s of reads.
// Each registration in `global` takes longer than the last, so the bench removes its names after every 300, and compares
// lookups among only 1,000.
// Erlang's `global` and `pg` as references. Each export is a list, which is empty where Erlang is not installed.
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { freePort } from "../../test/support/network/free-port.ts";
import { type Contestant, type Findings, type Part, PLACES, type Place } from "../contest.ts";
import { latenciesOf } from "../measuring/latency.ts";

export const HAS_ERLANG = (process.env["PATH"] ?? "")
  .split(delimiter)
  .some((folder) => existsSync(join(folder, "erl")));

export const ERLANG_GLOBAL = "Erlang global";

const SCRIPT = fileURLToPath(new URL("erlang.escript", import.meta.url));

/** No daemon, and no cookie file in the user's home. */
const FLAGS = "-start_epmd false -epmd_module bench -nocookie";

/** A registration in `global` takes longer with each name that it has. */
export const ERLANG_NAMES = { full: 1_000, quick: 100 };
const NAMES_AT_ONCE = 300;

/** Erlang's rounds are shorter than ours, to add little to a run. */
const MOST_REGISTRATIONS = 2_000;
const MOST_MESSAGES = 300;
const READING_MS = { full: 100, quick: 10 };

interface ErlangNode {
  /** Sends an Erlang term to the node, and gives the figures that it answers with. */
  ask(request: string): Promise<readonly number[]>;
  kill(): void;
}

const IDLE: Part = { async prepare() {}, async send() {}, async arrived() {}, async clear() {} };

interface Task {
  readonly name: string;
  readonly does: string;
  readonly nodes: number;
  fill?(run: "full" | "quick"): string;
  round(run: "full" | "quick", items: number): string;
  /** Default: the only figure. */
  judge?(figures: readonly number[]): Findings;
}

export const erlangWhereis = erlang({
  name: ERLANG_GLOBAL,
  does: "global:whereis_name() of as many names in turn",
  nodes: 1,
  fill: (run) => `{fill_names, ${ERLANG_NAMES[run]}}`,
  round: (run) => `{whereis, ${ERLANG_NAMES[run]}, ${READING_MS[run]}}`,
});

export const erlangRegister = erlang({
  name: ERLANG_GLOBAL,
  does: `global:register_name() of free names, one after the other, on one of three nodes. It returns when all have the name. The names are removed after every ${NAMES_AT_ONCE}`,
  nodes: PLACES,
  round: (_run, items) => `{register, ${Math.min(items, MOST_REGISTRATIONS)}, ${NAMES_AT_ONCE}}`,
  judge: latenciesOf,
});

export function erlangMembers(members: number): readonly Contestant[] {
  return erlang({
    name: "Erlang pg",
    does: "pg:get_members() of a group of the same size, which gives only pids",
    nodes: 1,
    fill: () => `{fill_group, ${members}}`,
    round: (run) => `{members, ${READING_MS[run]}}`,
  });
}

export function erlangCrowd(members: number, bytes: number): readonly Contestant[] {
  return erlang({
    name: "Erlang pg",
    does: `a binary of ${bytes} bytes to each of pg:get_members(), at most ${MOST_MESSAGES} times, until every member on three nodes has confirmed its count`,
    nodes: PLACES,
    fill: () => `{fill_group, ${members}}`,
    round: (_run, items) => `{publish, ${Math.min(items, MOST_MESSAGES)}, ${bytes}}`,
  });
}

export const erlangDeath = contestant(
  ERLANG_GLOBAL,
  "SIGKILL of a fourth node, until its names are gone on the three others. They see its TCP connections close, and give it no time to come back",
  async (place) => {
    const { cookie, last, ports } = await startCluster(place, PLACES);
    let victim: ErlangNode | undefined;
    return {
      ...IDLE,
      async prepare({ items }) {
        victim = await startErlang(place, cookie, [await freePort(), ...ports]);
        await victim.ask(`{fill_names, ${items}}`);
        await last.ask(`{await_names, ${items}, [${ports}]}`);
      },
      async send() {
        victim?.kill();
        await last.ask(`{await_names, 0, [${ports}]}`);
      },
    };
  },
);

/** A contestant whose nodes measure themselves. */
function erlang({ name, does, nodes, fill, round, judge = onlyFigure }: Task): readonly Contestant[] {
  return contestant(name, does, async (place) => {
    const run = place.quick ? "quick" : "full";
    const { last } = await startCluster(place, nodes);
    if (fill !== undefined) await last.ask(fill(run));
    return { ...IDLE, send: async ({ items }) => judge(await last.ask(round(run, items))) };
  });
}

/** The first place starts all Erlang nodes. */
function contestant(name: string, does: string, open: Contestant["open"]): readonly Contestant[] {
  return HAS_ERLANG ? [{ name, does, open: async (place) => (place.index > 0 ? IDLE : open(place)) }] : [];
}

async function startCluster(place: Place, nodes: number) {
  const cookie = randomUUID();
  const ports = [await freePort()];
  let last = await startErlang(place, cookie, ports);
  while (ports.length < nodes) {
    ports.unshift(await freePort());
    last = await startErlang(place, cookie, ports);
  }
  return { cookie, last, ports };
}

function onlyFigure([figure = Number.NaN]: readonly number[]): Findings {
  return { figure };
}

/** @param ports its own, then those of the nodes that run already */
async function startErlang(place: Place, cookie: string, ports: readonly number[]): Promise<ErlangNode> {
  const child = spawn("escript", [SCRIPT, ...ports.map(String)], {
    env: { ...process.env, COOKIE: cookie, ERL_FLAGS: FLAGS, ERL_CRASH_DUMP_SECONDS: "0" },
    stdio: ["pipe", "pipe", "inherit"],
  });
  const kill = (): void => void child.kill("SIGKILL");
  place.keep({ [Symbol.asyncDispose]: async () => kill() });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const answer = async (): Promise<readonly number[]> => {
    const { value: line = "it has ended" } = await lines.next();
    if (!line.startsWith("[")) throw new Error(`Erlang gave no figures: ${line}`);
    return JSON.parse(line);
  };
  await answer();
  return {
    kill,
    ask(request) {
      child.stdin.write(`${request}.\n`);
      return answer();
    },
  };
}
