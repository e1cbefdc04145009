import { createHash } from "node:crypto";

/**
 * Returns a cluster's default namespace. A name that does not suit both Redis and JetStream gets two dashes and a hash, so no two
 * clusters share a namespace. Capitals do not suit: a stream is a folder, and some file systems ignore case.
 */
export function namespaceOf(cluster: string): string {
  if (/^[a-z0-9_-]{1,64}$/.test(cluster) && !cluster.includes("--")) return cluster;
  const readable = cluster.toLowerCase().replace(/[^a-z0-9_]+/g, "-");
  return `${readable.slice(0, 40)}--${createHash("sha256").update(cluster).digest("hex").slice(0, 16)}`;
}
