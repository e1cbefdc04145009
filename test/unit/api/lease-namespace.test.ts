import { expect, test } from "vitest";
import { withNamespace } from "../../../src/api/lease-variables.ts";
import { namespaceOf } from "../../../src/clients/default-namespace.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";

test("each cluster has its own valid namespace, whatever the case", () => {
  const long = "x".repeat(64);
  const clusters = ["shop", "Shop", "shop.eu", "shop eu", "shop-eu", "ü", "ö", long, `${long}a`, `${long}b`];
  const namespaces = [...clusters, namespaceOf("Shop")].map(namespaceOf);
  expect(namespaces[0]).toBe("shop");
  // Running nodes rely on this mapping.
  expect(namespaces[2]).toBe("shop-eu--969d2014c7a4d8aa");
  expect(new Set(namespaces).size).toBe(clusters.length + 1);
  for (const namespace of namespaces) expect(namespace).toMatch(/^[a-z0-9_-]{1,64}$/);
});

test.each([
  ["shop", "own", "variable", "own"],
  ["shop", undefined, "variable", "variable"],
  ["shop", undefined, "default", "default"],
  ["shop", undefined, undefined, "shop"],
  ["default", undefined, undefined, "default"],
])("cluster %s, option %s and variable %s give the namespace %s", (cluster, bucket, variable, used) => {
  const store = withNamespace(jetstreamLeases({ bucket }), cluster, { ROLLCALL_LEASE_NAMESPACE: variable });
  expect(store?.servers).toEqual([`JetStream ${used}`]);
});

test("an invalid namespace names its variable", () => {
  const environment = { ROLLCALL_LEASE_NAMESPACE: "a.b" };
  expect(() => withNamespace(jetstreamLeases(), "shop", environment)).toThrow(/^ROLLCALL_LEASE_NAMESPACE is/);
});
