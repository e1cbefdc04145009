import type { NameEvent } from "../../../../src/global/types.ts";
import type { GroupEvent } from "../../../../src/groups/types.ts";
import type { Scope } from "../../../../src/node/types.ts";
import type { Registration } from "../../../../src/resolve/types.ts";
import type { WatchIterator } from "../../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../../src/testing/simulated-cluster.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";

type NameAndGroupRegistries = Pick<Scope, "names" | "groups">;
type WatchedEvent = NameEvent | GroupEvent;

/** The events that one watch received about one name or group. */
interface ReceivedWatchEvents {
  readonly eventsAsJson: string[];
  /** The watch fell behind, and got a snapshot instead of the events. */
  hasMissedEvents: boolean;
}

interface FilteredAndUnfilteredEventLogs {
  readonly watchedNameOrGroup: string;
  readonly unfilteredLog: ReceivedWatchEvents;
  readonly filteredLog: ReceivedWatchEvents;
}

const WATCHED_NAMES = ["x", "y", "relay 0"];
const WATCHED_GROUPS = ["g", "h", "workers"];

/**
 * Checks that a watch on one name or group gets the same events for it, in the same order, as a watch on the whole
 * scope.
 */
export class FilteredWatchChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #nodeInstance: NodeInstance;
  readonly #eventLogsToCompare: FilteredAndUnfilteredEventLogs[] = [];
  #watchCount = 0;

  constructor(record: SimulationRecorder, member: NodeInstance) {
    this.#runRecorder = record;
    this.#nodeInstance = member;
  }

  /** The number of open watches. */
  get openWatchCount(): number {
    return this.#watchCount;
  }

  startWatching(scope: string, { groups, names }: NameAndGroupRegistries): void {
    this.#openWatches(`names in ${scope}`, WATCHED_NAMES, (name) => names.watch(name));
    this.#openWatches(`groups in ${scope}`, WATCHED_GROUPS, (group) => groups.watch(group));
  }

  checkAtEndOfRun(): void {
    for (const { watchedNameOrGroup: of, unfilteredLog, filteredLog } of this.#eventLogsToCompare) {
      if (unfilteredLog.hasMissedEvents || filteredLog.hasMissedEvents) continue;
      const length = Math.max(unfilteredLog.eventsAsJson.length, filteredLog.eventsAsJson.length);
      for (let index = 0; index < length; index += 1) {
        const [all, one] = [unfilteredLog.eventsAsJson[index], filteredLog.eventsAsJson[index]];
        if (all !== one)
          this.#runRecorder.reportViolation(
            "a filtered watch gets every matching event",
            `${of} on ${this.#nodeInstance.name}: ${one}, but unfiltered ${all}`,
          );
      }
    }
  }

  #openWatches(
    what: string,
    keys: readonly string[],
    watch: (key?: string) => WatchIterator<WatchedEvent>,
  ): void {
    const pairs = keys.map((key) => ({
      key,
      watchedNameOrGroup: `${key} of the ${what}`,
      unfilteredLog: { eventsAsJson: [], hasMissedEvents: false } as ReceivedWatchEvents,
      filteredLog: { eventsAsJson: [], hasMissedEvents: false } as ReceivedWatchEvents,
    }));
    this.#eventLogsToCompare.push(...pairs);
    this.#readEvents(
      watch(),
      pairs.map(({ key, unfilteredLog }) => ({ key, log: unfilteredLog })),
    );
    for (const { key, filteredLog } of pairs) this.#readEvents(watch(key), [{ key, log: filteredLog }]);
  }

  #readEvents(
    events: WatchIterator<WatchedEvent>,
    logs: readonly { readonly key: string; readonly log: ReceivedWatchEvents }[],
  ): void {
    this.#watchCount += 1;
    const read = async (): Promise<void> => {
      for await (const event of events) {
        if (event.kind === "resync") {
          // A resync skips events, so the two logs can no longer be compared.
          for (const { log } of logs) log.hasMissedEvents = true;
          this.#watchCount -= 1;
          return;
        }
        for (const { key, log } of logs) {
          const about = narrowToNameOrGroup(event, key);
          if (about === undefined) continue;
          if (event.kind === "clash") this.#runRecorder.recordCoverage("a filtered watch reports a clash");
          log.eventsAsJson.push(JSON.stringify(about));
        }
      }
    };
    // The watch fails when its node stops, which is not an error here.
    read().catch(() => {});
  }
}

/** Returns the part of an event that concerns this name or group, if any. */
function narrowToNameOrGroup(
  event: WatchedEvent,
  key: string,
): Readonly<Record<string, unknown>> | undefined {
  if ("registrations" in event)
    return { ...event, registrations: [...event.registrations].filter(({ name }) => name === key) };
  if ("groups" in event) return { ...event, groups: [...event.groups].filter(([group]) => group === key) };
  const { group, name, registration } = event as {
    readonly group?: string;
    readonly name?: string;
    readonly registration?: Registration;
  };
  return (group ?? name ?? registration?.name) === key ? event : undefined;
}
