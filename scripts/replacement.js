/** A text replacement of the build. Its pattern describes generated code, which a new compiler or a moved file can change. */
export class Replacement {
  #pattern;
  #hasMatched = false;

  /** @param {RegExp} pattern */
  constructor(pattern) {
    this.#pattern = pattern;
  }

  /**
   * @param {string} text
   * @param {(match: string, ...groups: string[]) => string} replacer
   */
  apply(text, replacer) {
    return text.replace(this.#pattern, (...match) => {
      this.#hasMatched = true;
      return replacer(...match);
    });
  }

  /** Throws unless the pattern has matched in at least one text. */
  check() {
    if (!this.#hasMatched)
      throw new Error(
        `The build's pattern ${this.#pattern} no longer matches. Update or remove its replacement.`,
      );
  }
}

/**
 * Replaces in one text, which must match.
 *
 * @param {string} text
 * @param {RegExp} pattern
 * @param {Parameters<Replacement["apply"]>[1]} replacer
 */
export function replaceOrThrow(text, pattern, replacer) {
  const replacement = new Replacement(pattern);
  const result = replacement.apply(text, replacer);
  replacement.check();
  return result;
}
