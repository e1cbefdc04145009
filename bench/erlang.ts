// Erlang's `global` and `pg` as references. Each export is a list, which is empty where Erlang is not installed.
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { freePort } from "../test/support/free-port.ts";
import { type Contestant, type Findings, PLACES, type Place } from "./contest.ts";
import { latenciesOf } from "./latency.ts";

export const HAS_ERLANG = (process.env["PATH"] ?? "")
  .split(delimiter)
  .some((folder) => existsSync(join(folder, "erl")));

const SCRIPT = fileURLToPath(new URL("erlang.escript", import.meta.url));

/** No daemon, and no cookie file in the user's home. */
const FLAGS = "-start_epmd false -epmd_module bench -nocookie";

/** A registration in `global` takes longer with each name that it has. */
const NAMES = { full: 1_000, quick: 100 };

/** Erlang's rounds are shorter than ours, to add little to a run. */
const MOST_ITEMS = 300;
const READING_MS = { full: 100, quick: 10 };

/** Sends an Erlang term to a node, and gives the figures that it answers with. */
type Ask = (request: string) => Promise<readonly number[]>;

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
  name: `Erlang global, ${NAMES.full} names`,
  does: `global:whereis_name() of all names in turn. It has only ${NAMES.full}, because each registration takes longer than the last`,
  nodes: 1,
  fill: (run) => `{fill_names, ${NAMES[run]}}`,
  round: (run) => `{whereis, ${NAMES[run]}, ${READING_MS[run]}}`,
});

export const erlangRegister = erlang({
  name: "Erlang global",
  does: `global:register_name() of at most ${MOST_ITEMS} free names, one after the other, on one of three nodes. It returns when all have the name`,
  nodes: PLACES,
  round: (_run, items) => `{register, ${items}}`,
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
    does: `a binary of ${bytes} bytes to each of pg:get_members(), at most ${MOST_ITEMS} times, until every member on three nodes has confirmed its count`,
    nodes: PLACES,
    fill: () => `{fill_group, ${members}}`,
    round: (_run, items) => `{publish, ${items}, ${bytes}}`,
  });
}

/** The first place starts all Erlang nodes, which measure themselves. */
function erlang({ name, does, nodes, fill, round, judge = onlyFigure }: Task): readonly Contestant[] {
  const open: Contestant["open"] = async (place) => {
    const idle = { async prepare() {}, async send() {}, async arrived() {}, async clear() {} };
    if (place.index > 0) return idle;
    const run = place.quick ? "quick" : "full";
    const cookie = randomUUID();
    const ports = [await freePort()];
    let ask = await startErlang(place, cookie, ports);
    while (ports.length < nodes) {
      ports.unshift(await freePort());
      ask = await startErlang(place, cookie, ports);
    }
    if (fill !== undefined) await ask(fill(run));
    return { ...idle, send: async ({ items }) => judge(await ask(round(run, Math.min(items, MOST_ITEMS)))) };
  };
  return HAS_ERLANG ? [{ name, does, open }] : [];
}

function onlyFigure([figure = Number.NaN]: readonly number[]): Findings {
  return { figure };
}

/** @param ports its own, then those of the nodes that run already */
async function startErlang(place: Place, cookie: string, ports: readonly number[]): Promise<Ask> {
  const child = spawn("escript", [SCRIPT, ...ports.map(String)], {
    env: { ...process.env, COOKIE: cookie, ERL_FLAGS: FLAGS, ERL_CRASH_DUMP_SECONDS: "0" },
    stdio: ["pipe", "pipe", "inherit"],
  });
  place.keep({ [Symbol.asyncDispose]: async () => void child.kill("SIGKILL") });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const answer = async (): Promise<readonly number[]> => {
    const { value: line = "it has ended" } = await lines.next();
    if (!line.startsWith("[")) throw new Error(`Erlang gave no figures: ${line}`);
    return JSON.parse(line);
  };
  await answer();
  return (request) => {
    child.stdin.write(`${request}.\n`);
    return answer();
  };
}
