import { hashNumber } from "../kernel/hash.ts";

/** Adds a serial to a digest. The digest is a sum of hashes, so it does not depend on the order. */
export function addToDigest(digest: number, serial: number): number {
  return (digest + hashNumber(serial)) >>> 0;
}

export function removeFromDigest(digest: number, serial: number): number {
  return (digest - hashNumber(serial)) >>> 0;
}
