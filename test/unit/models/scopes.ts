import assert from "node:assert/strict";
import type { ClusterNode, Scope, Selector } from "../../../src/index.ts";
import type { Cluster } from "./cluster.ts";

/** The names of registrations and groups. They are the same in both scopes, and one is the prefix of another. */
export const KEYS = ["a", "ab", "b"];
export const SCOPES = ["default", "other"];
export const SELECTORS = [undefined, "a", "b", { prefix: "a" }];

export function isSelected(key: string, selector: string | Selector | undefined): boolean {
  return typeof selector === "string" ? key === selector : key.startsWith(selector?.prefix ?? "");
}

/** The metadata for a number. That of odd numbers is so large that a snapshot needs several chunks. */
export function metaOf(value: number): string {
  return String(value).padEnd(value % 2 === 0 ? 0 : 2_500);
}

/** The two scopes of each node. */
export class Scopes {
  readonly #cluster: Cluster;
  readonly #others = new Map<ClusterNode, Scope>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  async open(node: ClusterNode): Promise<void> {
    const handles = await Promise.all([node.scope("other"), node.scope("other")]);
    this.#others.set(node, this.#cluster.sim.pick(handles));
  }

  pick(): string {
    return this.#cluster.chance(0.75) ? "default" : "other";
  }

  on(node: ClusterNode, scope: string): Pick<Scope, "groups" | "names"> {
    return scope === "default" ? node : (this.#others.get(node) ?? assert.fail("The scope is not open"));
  }
}
