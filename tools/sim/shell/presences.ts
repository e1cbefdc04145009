import { AlreadyTrackedError, NotTrackedError } from "../../../src/kernel/errors.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import type { Process } from "../../../src/runtime/types.ts";
import { firstDifference } from "../map-difference.ts";
import type { Operation } from "../plan.ts";
import type { Program } from "./program.ts";
import type { Programs } from "./programs.ts";
import { UNWATCHED } from "./pursuits.ts";
import type { RunRecord } from "./record.ts";
import { presenceEntries, saidByMembers } from "./views.ts";

type Present = Extract<Operation, { kind: "present" }>;

/** The presence that a process last tracked under a key. */
interface Said {
  readonly meta: number;
  readonly ref: string;
}

/** Runs presence operations, and checks that each process's presences match what it last tracked. */
export class Presences {
  readonly #record: RunRecord;
  readonly #programs: Programs;
  /** The expected presences, by process, topic and key. */
  readonly #said = new Map<Pid, Map<string, Map<string, Said>>>();

  constructor(record: RunRecord, programs: Programs) {
    this.#record = record;
    this.#programs = programs;
  }

  carryOut(program: Program, operation: Present): void {
    const process = program.processes[operation.process];
    if (process === undefined || process.signal.aborted) return;
    const said = this.#said.get(process.pid) ?? new Map<string, Map<string, Said>>();
    this.#said.set(process.pid, said);
    this.#say(program, process, operation, said);
    this.#record.mark(`presence: ${operation.how}`);
    for (const topic of new Set([operation.topic, ...said.keys()]))
      this.#compare(program, process, topic, said.get(topic) ?? new Map());
    for (const each of this.#programs.all) this.#listed(each);
  }

  #say(
    { presence }: Program,
    process: Process,
    operation: Present,
    said: Map<string, Map<string, Said>>,
  ): void {
    const { how, key, meta, topic } = operation;
    const keys = said.get(topic) ?? new Map<string, Said>();
    const before = keys.get(key);
    switch (how) {
      case "untrack":
        presence.untrack(process, topic, key);
        keys.delete(key);
        return;
      case "untrackTopic":
        presence.untrack(process, topic);
        keys.clear();
        return;
      case "untrackAll":
        presence.untrack(process);
        for (const each of said.values()) each.clear();
        return;
    }
    said.set(topic, keys);
    const change = (old: object): object => {
      if ((old as Partial<Said>).meta !== before?.meta)
        this.#wrong(operation, process, "another one is changed");
      return { meta };
    };
    try {
      const made =
        how === "track"
          ? presence.track(process, topic, key, { meta })
          : presence.update(process, topic, key, meta % 2 === 0 ? { meta } : change);
      if ((how === "track") !== (before === undefined)) this.#wrong(operation, process, "is done");
      if (made.phx_ref === before?.ref || made.phx_ref_prev !== before?.ref)
        this.#wrong(
          operation,
          process,
          `${made.phx_ref} after ${made.phx_ref_prev}, in truth ${before?.ref}`,
        );
      keys.set(key, { meta, ref: made.phx_ref });
    } catch (error) {
      const isRight =
        before === undefined ? error instanceof NotTrackedError : error instanceof AlreadyTrackedError;
      if (!isRight || (how === "track") === (before === undefined))
        this.#wrong(operation, process, String(error));
    }
  }

  /** Compares a process's expected presences with its entry in the group that backs the topic. */
  #compare({ node }: Program, { pid }: Process, topic: string, said: ReadonlyMap<string, Said>): void {
    const group = `presence:default:${topic}`;
    if (!node.groups.groupsOf(pid).includes(group)) this.#programs.mail.left(group, pid);
    const expected = [...said].map(([key, { meta, ref }]): [string, string] => [ref, `${key} ${meta}`]);
    const found = saidByMembers(node, topic, pid).map(([, entry]): [string, string] => {
      const [, key, ...json] = entry.split(" ");
      const { meta, phx_ref } = JSON.parse(json.join(" ")) as {
        readonly meta: number;
        readonly phx_ref: string;
      };
      return [phx_ref, `${key} ${meta}`];
    });
    const differing = firstDifference(new Map(expected), new Map(found));
    if (differing !== undefined)
      this.#record.fail(
        "a presence is what was said last",
        `${topic}, ${pid}: ${differing.right}, in truth ${differing.left}`,
      );
  }

  /** Checks `list()` for an unwatched topic. Its table is built on demand and cached, so it could become stale. */
  #listed({ member, node, presence }: Program): void {
    if (member.state !== "running") return;
    const truth = new Map(saidByMembers(node, UNWATCHED));
    const listed = new Map(presenceEntries(UNWATCHED, presence.list(UNWATCHED)));
    const differing = firstDifference(truth, listed);
    if (truth.size > 1) this.#record.mark("a topic that nobody watches is listed");
    if (differing !== undefined)
      this.#record.fail(
        "a list of presences is what members say",
        `${differing.key} on ${member.name}: ${differing.right}, in truth ${differing.left}`,
      );
  }

  #wrong({ how, key, topic }: Present, { pid }: Process, what: string): void {
    this.#record.fail("a presence is what was said last", `${how} ${topic} ${key} of ${pid}: ${what}`);
  }
}
