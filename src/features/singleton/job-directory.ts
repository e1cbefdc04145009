import type { NameEvent } from "../../global/types.ts";
import type { GroupEvent, Member } from "../../groups/types.ts";
import { whenAborted } from "../../kernel/abort-listeners.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { invariant } from "../../kernel/errors/errors.ts";
import { isPid, type NodeId, type Pid } from "../../kernel/ids.ts";
import { SINGLETON_GROUP_PREFIX } from "../../kernel/internal-symbols.ts";
import type { Clock, IdleUntil } from "../../kernel/time/clock.ts";
import { DEFAULT_SCOPE } from "../../machine/scope-set.ts";
import type { GroupReader } from "../../machine/types.ts";
import type { NodeParts } from "../../node/assemble-node.ts";
import type { JobDirectory, JobView } from "../../node/routes/types.ts";
import type { ScopedName } from "../../node/strict/key.ts";
import type { EventStreams } from "../../runtime/watches/event-streams.ts";
import {
  type CandidateStatus,
  groupOf,
  isAvailable,
  isCandidateStatus,
  MAX_NAME_CHARS,
} from "./singleton-group.ts";

const DRAINED_WARNING =
  "Messages to a singleton were dropped, because it has already stopped in a drain and has no successor.";

const UNPLACED: JobView = { stopping: [], runsOn: [], hasStarted: false, hasCandidate: true };

/** Reads the groups of singletons for this node's candidates and senders. Its watches do not count toward `limits.watches`. */
export class SingletonDirectory implements JobDirectory {
  /** How many jobs are stopping on this node. */
  stopping = 0;
  /** The names of the candidates that this node's drain withdraws. */
  readonly drained = new Set<string>();
  /** For each family on this node, whether it lists a name. Such a name soon gets a candidate, if it has none. */
  readonly families = new Set<(name: string, isStrict: boolean) => boolean>();
  readonly #reader: GroupReader;
  readonly #streams: EventStreams<GroupEvent>;
  readonly #nameStreams: EventStreams<NameEvent>;
  readonly #clock: Clock;
  /** Every message to a name asks whether that is a singleton's, which must not build a string. */
  readonly #groups: ReadonlyMap<string, string>;
  readonly #views = new WeakMap<
    readonly Member[],
    { plain: JobView | undefined; strict: JobView | undefined }
  >();

  constructor({ core, scopes }: NodeParts) {
    const reader = core.machine.groups(DEFAULT_SCOPE);
    const scope = scopes.get(DEFAULT_SCOPE);
    invariant(reader !== undefined && scope !== undefined, "a running node has opened the default scope");
    this.#reader = reader;
    this.#streams = scope.groups.streams;
    this.#nameStreams = scope.names.streams;
    this.#clock = core.clock;
    this.#groups = reader.indexPrefix(SINGLETON_GROUP_PREFIX);
  }

  get isStoppingHere(): boolean {
    return this.stopping > 0;
  }

  viewOf({ name, scope }: ScopedName, isStrict: boolean): JobView | undefined {
    if (this.#groups.size + this.families.size === 0 || scope !== DEFAULT_SCOPE) return undefined;
    const group = name.length > MAX_NAME_CHARS ? groupOf(name) : this.#groups.get(name);
    if (group === undefined) return this.#viewOfListed(name, isStrict);
    const list = this.#reader.sharedMembers(group);
    const views = getOrCreate(this.#views, list, () => ({
      plain: readView(list, false),
      strict: readView(list, true),
    }));
    return (isStrict ? views.strict : views.plain) ?? this.#viewOfListed(name, isStrict);
  }

  drainWarning({ name, scope }: ScopedName): ReturnType<JobDirectory["drainWarning"]> {
    if (scope !== DEFAULT_SCOPE || !this.drained.has(name)) return undefined;
    return { details: { singleton: name }, message: DRAINED_WARNING };
  }

  #viewOfListed(name: string, isStrict: boolean): JobView | undefined {
    return this.isListed(name, isStrict) ? UNPLACED : undefined;
  }

  isListed(name: string, isStrict: boolean): boolean {
    for (const lists of this.families) if (lists(name, isStrict)) return true;
    return false;
  }

  candidatesOf(name: string): readonly Member<CandidateStatus>[] {
    const all = this.#reader.sharedMembers(this.#groups.get(name) ?? groupOf(name));
    return all.filter((member): member is Member<CandidateStatus> => isCandidateStatus(member.meta));
  }

  watch(name: string, onChange: () => void): () => void {
    return this.watchGroup(groupOf(name), onChange);
  }

  watchGroup(group: string, onChange: () => void): () => void {
    return watchKey(this.#streams, group, onChange);
  }

  /** Returns the keys of all singletons that are named `<family>:<key>`. */
  keysOf(family: string): string[] {
    const prefix = `${family}:`;
    return [...this.#groups.keys()].flatMap((name) =>
      name.startsWith(prefix) ? name.slice(prefix.length) : [],
    );
  }

  watchFamily(family: string, onChange: (key: string) => void): () => void {
    const prefix = `${SINGLETON_GROUP_PREFIX}${family}:`;
    const push = (event: GroupEvent): void => {
      if ("group" in event) onChange(event.group.slice(prefix.length));
    };
    const watcher = this.#streams.add(undefined, () => ({ push, end() {} }), prefix);
    return () => this.#streams.remove(watcher, undefined);
  }

  watchHolder(name: string, onChange: () => void): () => void {
    return watchKey(this.#nameStreams, name, onChange);
  }

  /** Resolves when a singleton's candidates change, when the signal aborts, or after `ms`. */
  untilChange(
    name: string,
    ms: number,
    signal: AbortSignal | undefined,
    idleUntil?: IdleUntil,
  ): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        for (const cancel of cancels) cancel?.();
        resolve();
      };
      const cancels = [
        this.watch(name, done),
        this.#clock.after(ms, done, idleUntil),
        whenAborted(signal, done),
      ];
    });
  }
}

function watchKey<T>(streams: EventStreams<T>, key: string, onChange: () => void): () => void {
  const watcher = streams.add(key, () => ({ push: onChange, end: onChange }));
  return () => streams.remove(watcher, key);
}

function readView(list: readonly Member[], strict: boolean): JobView | undefined {
  let view: { stopping: Pid[]; runsOn: NodeId[]; hasStarted: boolean; hasCandidate: boolean } | undefined;
  for (const { meta, node } of list) {
    if (!isCandidateStatus(meta) || meta.strict !== strict) continue;
    view ??= { stopping: [], runsOn: [], hasStarted: false, hasCandidate: false };
    if (isPid(meta.pid) && meta.stops === true) view.stopping.push(meta.pid);
    else if (meta.runs || meta.pid !== undefined) view.runsOn.push(node);
    view.hasStarted ||= meta.runs;
    view.hasCandidate ||= isAvailable(meta);
  }
  return view;
}
