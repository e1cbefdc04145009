import type { Key } from "../../../src/features/objects/store.ts";

interface Wait {
  readonly by: string;
  readonly asked: string;
  readonly sinceMs: number;
}

/** Which objects wait for which, so that circles are seen from outside. Each asks one other at a time. */
export class Waits {
  readonly #waits = new Set<Wait>();

  /** @returns what to call when it has an answer */
  begin(by: Key, asked: Key, sinceMs: number): { readonly wait: Wait; end(): void } {
    const wait = { by: String(by), asked: String(asked), sinceMs };
    this.#waits.add(wait);
    return { wait, end: () => void this.#waits.delete(wait) };
  }

  /** The objects of the circle that this one is part of. Undefined: it is over, or somebody in its way waits for nobody. */
  circleOf(wait: Wait): readonly Wait[] | undefined {
    const circle: Wait[] = [];
    let next: Wait | undefined = this.#waits.has(wait) ? wait : undefined;
    while (next !== undefined && !circle.includes(next)) {
      circle.push(next);
      const { asked }: Wait = next;
      next = [...this.#waits].find(({ by }) => by === asked);
    }
    return next === wait ? circle : undefined;
  }
}
