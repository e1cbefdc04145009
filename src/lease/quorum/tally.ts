import { ownerOf, type Vote } from "../requests.ts";

/** The count of the servers' votes for one name. Votes for the same holder share a claim and a token, but may differ in session. */
interface Tally {
  /** The vote that the most servers reported. */
  readonly leading: Vote | undefined;
  readonly votes: number;
}

export function tallyOf(all: readonly Vote[]): Tally {
  let leading: Vote | undefined;
  let votes = 0;
  // Of two holders with as many votes, the one that got there first leads.
  for (let last = 0; last < all.length; last += 1) {
    const vote = all[last] as Vote;
    let first = vote;
    let count = 1;
    for (let index = last - 1; index >= 0; index -= 1) {
      if (!isSameHolder(all[index] as Vote, vote)) continue;
      first = all[index] as Vote;
      count += 1;
    }
    if (count <= votes) continue;
    leading = first;
    votes = count;
  }
  return { leading, votes };
}

function isSameHolder(one: Vote, other: Vote): boolean {
  if (one.claim !== other.claim || one.token !== other.token) return false;
  return one.session === other.session || ownerOf(one.session) === ownerOf(other.session);
}
