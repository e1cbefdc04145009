import type { ProcessTable } from "../processes/process-table.ts";

/** A log line names at most this many pieces of work. */
const MAX_NAMES = 10;

/** The features that stay in a drain for as long as work may need them. */
type Provider = "objects" | "services" | "singletons";

/** Code of the program that a drain lets finish. */
export interface Work {
  /** Names the work in the log. */
  readonly name: string;
  /** The features that do not stay for it, because they would keep it running with new calls. */
  readonly notFor?: readonly Provider[];
  isRunning(): boolean;
}

/** The only list of a node's work. Each feature adds its own, and no limit of a drain depends on the kind. */
export class UnfinishedWork {
  readonly #processes: ProcessTable;
  readonly #all = new Set<Work>();
  /** What the last search found for each asker. A drain polls, and a search visits every process and loop. */
  readonly #found = new Map<Provider | undefined, Work | undefined>();

  constructor(processes: ProcessTable) {
    this.#processes = processes;
  }

  add(work: Work): void {
    this.#all.add(work);
  }

  delete(work: Work): void {
    this.#all.delete(work);
  }

  all(): Iterable<Work> {
    return this.#all;
  }

  /** @param asker leaves out the work that is `notFor` that feature */
  isRunning(asker?: Provider): boolean {
    const found = this.#found.get(asker);
    if (found !== undefined && this.#all.has(found) && found.isRunning()) return true;
    const processes = this.#processes;
    // Singletons' handlers run in processes too.
    if (asker === "singletons" ? processes.hasBusyUserProcess : processes.hasBusyHandler) return true;
    const [first] = this.#running(asker);
    this.#found.set(asker, first);
    return first !== undefined;
  }

  /** Names the running work for the log, after the names in `others`. */
  describe(others: readonly string[] = [], asker?: Provider): string[] {
    const names = new Set(others);
    for (const { name } of this.#running(asker)) names.add(name);
    for (const process of this.#processes.all()) {
      if (!process.belongsToUser && (process.settings.isJob !== true || asker === "singletons")) continue;
      if (!process.idle) names.add(`${process.describe().callback} (${process.describe().subject})`);
      if (process.isHandlingNotice) names.add(`onNotice (${process.describe().subject})`);
    }
    const more = names.size - MAX_NAMES;
    return [...[...names].slice(0, MAX_NAMES), ...(more > 0 ? [`${more} more`] : [])];
  }

  *#running(asker: Provider | undefined): Iterable<Work> {
    for (const work of this.#all)
      if ((asker === undefined || !work.notFor?.includes(asker)) && work.isRunning()) yield work;
  }
}
