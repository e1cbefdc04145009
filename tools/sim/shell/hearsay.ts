import type { NameEvent } from "../../../src/global/types.ts";
import type { GroupEvent } from "../../../src/groups/types.ts";
import type { Scope } from "../../../src/node/types.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { WatchIterator } from "../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { RunRecord } from "./record.ts";

type Tables = Pick<Scope, "names" | "groups">;
type Event = NameEvent | GroupEvent;

/** What was told to one watch, as far as it is about one thing. */
interface Hearer {
  readonly told: string[];
  /** It fell behind, and was told the state instead of what had happened. */
  isBehind: boolean;
}

interface Pair {
  readonly of: string;
  readonly ofAll: Hearer;
  readonly ofOne: Hearer;
}

const NAMES = ["x", "y", "relay 0"];
const GROUPS = ["g", "h", "workers"];

/** Those who watch one name or one group are told the same of it, and in the same order, as those who watch all of the same scope. */
export class Hearsay {
  readonly #record: RunRecord;
  readonly #member: NodeInstance;
  readonly #pairs: Pair[] = [];
  #watches = 0;

  constructor(record: RunRecord, member: NodeInstance) {
    this.#record = record;
    this.#member = member;
  }

  /** How many watches there are. */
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
          // From here on there is nothing to compare.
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
    // The stop of its node, or what made that necessary.
    read().catch(() => {});
  }
}

/** What of an event is about this name, or this group. */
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
