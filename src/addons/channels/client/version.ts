/** Versions are `<epoch>.<seq>`. Numeric epochs are a store's turns. Other epochs are random, and have no order. */
export function isOlder(version: string, than: string): boolean {
  const [epoch = "", seq] = version.split(".");
  const [otherEpoch = "", otherSeq] = than.split(".");
  if (epoch === otherEpoch) return Number(seq) < Number(otherSeq);
  return /^\d+$/.test(epoch) && /^\d+$/.test(otherEpoch) && BigInt(epoch) < BigInt(otherEpoch);
}
