import { ownerOf, type Vote } from "../requests.ts";

/** The count of the servers' votes for one name. Votes for the same holder share a claim and a token, but may differ in session. */
interface Tally {
  /** The vote that the most servers reported. */
  readonly leading: Vote | undefined;
  readonly votes: number;
}

export function tallyOf(votes: Iterable<Vote>): Tally {
  const counts = new Map<string, { readonly vote: Vote; votes: number }>();
  let best: { readonly vote: Vote; votes: number } | undefined;
  for (const vote of votes) {
    const key = `${ownerOf(vote.session)} ${vote.claim} ${vote.token}`;
    const count = counts.get(key) ?? { vote, votes: 0 };
    count.votes += 1;
    counts.set(key, count);
    if (best === undefined || count.votes > best.votes) best = count;
  }
  return { leading: best?.vote, votes: best?.votes ?? 0 };
}
