import type { Pid } from "../../../src/kernel/ids.ts";
import type { Names } from "../../../src/node/types.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import { TALLY } from "./generate.ts";
import type { Program } from "./program.ts";
import type { RunRecord } from "./record.ts";

/** Checks that no acknowledged metadata update is lost. Each update appends its own number to a list. */
export class Updates {
  readonly #record: RunRecord;
  /** The acknowledged updates of the name that all nodes update. */
  readonly #made: { readonly number: number; readonly holder: Pid }[] = [];
  #last = 0;

  constructor(record: RunRecord) {
    this.#record = record;
  }

  /** @returns the pending update, and the check to run on its result */
  update(
    names: Names,
    name: string,
  ): readonly [Promise<Registration>, { readonly result: (registration: Registration) => void }] {
    this.#last += 1;
    const number = this.#last;
    const result = ({ meta, pid }: Registration): void => {
      if (name !== TALLY) return;
      this.#made.push({ number, holder: pid });
      if (!listOf(meta).includes(number))
        this.#record.fail("an update is made before it is answered", `${number} of ${JSON.stringify(meta)}`);
    };
    return [names.update(name, (meta) => [...listOf(meta), number]), { result }];
  }

  atRest(programs: readonly Program[]): void {
    const found = programs[0]?.node.names.whereis(TALLY);
    const made = this.#made.filter(({ holder }) => holder === found?.pid);
    if (made.length > 1) this.#record.mark("several update one name");
    const lost = made.filter(({ number }) => !listOf(found?.meta).includes(number));
    if (lost.length > 0)
      this.#record.fail(
        "no update is lost",
        `${lost.map(({ number }) => number).join()} of ${JSON.stringify(found?.meta)}`,
      );
  }
}

function listOf(meta: unknown): readonly unknown[] {
  return Array.isArray(meta) ? meta : [];
}
