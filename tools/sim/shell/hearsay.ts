import type { NameEvent } from "../../../src/global/types.ts";
import type { GroupEvent } from "../../../src/groups/types.ts";
import type { Scope } from "../../../src/node/types.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { WatchIterator } from "../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { RunRecord } from "./record.ts";

type Tables = Pick<Scope, "names" | "groups">;
type Event = NameEvent | GroupEvent;

/** The events that one watch received about one name or group. */
interface Hearer {
  readonly told: string[];
  /** The watch fell behind, and got a snapshot instead of the events. */
  isBehind: boolean;
}

interface Pair {
  readonly of: string;
  readonly ofAll: Hearer;
  readonly ofOne: Hearer;
}

const NAMES = ["x", "y", "relay 0"];
const GROUPS = ["g", "h", "workers"];

/**
 * Checks that a watch on one name or group gets the same events for it, in the same order, as a watch on the whole
 * scope.
 */
export class Hearsay {
  readonly #record: RunRecord;
  readonly #member: NodeInstance;
  readonly #pairs: Pair[] = [];
  #watches = 0;

  constructor(record: RunRecord, member: NodeInstance) {
    this.#record = record;
    this.#member = member;
  }

  /** The number of open watches. */
  get size(): number {
    return this.#watches;
  }

  listen(scope: string, { groups, names }: Tables): void {
    this.#compare(`names in ${scope}`, NAMES, (name) => names.watch(name));
    this.#compare(`groups in ${scope}`, GROUPS, (group) => groups.watch(group));
  }

  atRest(): void {
    for (const { of, ofAll, ofOne } of this.#pairs) {
      if (ofAll.isBehind || ofOne.isBehind) continue;
      const length = Math.max(ofAll.told.length, ofOne.told.length);
      for (let index = 0; index < length; index += 1) {
        const [all, one] = [ofAll.told[index], ofOne.told[index]];
        if (all !== one)
          this.#record.fail(
            "who watches one thing is told all that is told of it",
            `${of} on ${this.#member.name}: ${one}, and to others ${all}`,
          );
      }
    }
  }

  #compare(what: string, keys: readonly string[], watch: (key?: string) => WatchIterator<Event>): void {
    const pairs = keys.map((key) => ({
      key,
      of: `${key} of the ${what}`,
      ofAll: { told: [], isBehind: false } as Hearer,
      ofOne: { told: [], isBehind: false } as Hearer,
    }));
    this.#pairs.push(...pairs);
    this.#follow(
      watch(),
      pairs.map(({ key, ofAll }) => ({ key, hearer: ofAll })),
    );
    for (const { key, ofOne } of pairs) this.#follow(watch(key), [{ key, hearer: ofOne }]);
  }

  #follow(
    events: WatchIterator<Event>,
    hearers: readonly { readonly key: string; readonly hearer: Hearer }[],
  ): void {
    this.#watches += 1;
    const read = async (): Promise<void> => {
      for await (const event of events) {
        if (event.kind === "resync") {
          // A resync skips events, so the two logs can no longer be compared.
          for (const { hearer } of hearers) hearer.isBehind = true;
          this.#watches -= 1;
          return;
        }
        for (const { key, hearer } of hearers) {
          const about = aboutOne(event, key);
          if (about === undefined) continue;
          if (event.kind === "clash") this.#record.mark("who watches one name is told of a clash");
          hearer.told.push(JSON.stringify(about));
        }
      }
    };
    // The watch fails when its node stops, which is not an error here.
    read().catch(() => {});
  }
}

/** Returns the part of an event that concerns this name or group, if any. */
function aboutOne(event: Event, key: string): Readonly<Record<string, unknown>> | undefined {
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
