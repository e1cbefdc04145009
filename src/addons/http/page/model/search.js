const RANK = { exact: 0, otherCase: 1, partial: 2, none: 3 };

/**
 * Returns the rows that a list shows for a search, and the number of all matches. Exact matches come first.
 *
 * @template T
 * @param {Iterable<T>} items
 * @param {object} search
 * @param {string} search.text empty to match all items
 * @param {(item: T) => readonly string[]} search.textsOf what to search in
 * @param {number} search.limit
 * @param {(a: T, b: T) => boolean} [search.isBefore] by default, the items keep their order
 * @param {(item: T) => boolean} [search.isKept] true for a match that is listed even beyond the limit
 * @returns {{ first: T[], count: number }}
 */
export function topMatches(items, { isBefore = () => false, isKept = () => false, limit, text, textsOf }) {
  const needle = text.toLowerCase();
  /** @param {string} candidate */
  const rankOf = (candidate) => {
    const lower = candidate.toLowerCase();
    if (lower === needle) return candidate === text ? RANK.exact : RANK.otherCase;
    return lower.includes(needle) ? RANK.partial : RANK.none;
  };
  /** @type {{ item: T, rank: number }[]} */
  const best = [];
  const kept = [];
  let count = 0;
  for (const item of items) {
    const rank = text === "" ? RANK.partial : Math.min(RANK.none, ...textsOf(item).map(rankOf));
    if (rank === RANK.none) continue;
    count += 1;
    if (isKept(item)) kept.push(item);
    const precedes = (/** @type {number} */ index) => {
      const other = best[index];
      return other === undefined || (rank === other.rank ? isBefore(item, other.item) : rank < other.rank);
    };
    if (!precedes(limit - 1)) continue;
    let low = 0;
    let high = best.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (precedes(middle)) high = middle;
      else low = middle + 1;
    }
    best.splice(low, 0, { item, rank });
    if (best.length > limit) best.pop();
  }
  return { first: [...new Set([...best.map(({ item }) => item), ...kept])], count };
}
