import { expect, test } from "vitest";
import { Shells } from "../../support/clusters/shells.ts";

const unnamed = (name: string) => ({ name, isExclusive: true });
const named = (name: string) => ({ name, isExclusive: false });

test.each([unnamed, named])(
  "a node without a cluster name never joins another package (%#)",
  async (kind) => {
    const shells = new Shells("two projects");
    const blog = await shells.until(shells.beginInPackage("a", kind("blog")));
    await expect(shells.until(shells.beginInPackage("b", unnamed("shop")), 500)).rejects.toThrow(
      /"shop".*"blog".*ROLLCALL_CLUSTER/,
    );
    await shells.run(3_000);
    expect([blog.stats().cluster["membership.handshakes"], shells.problems]).toEqual([0, []]);
  },
);

test("a node with a cluster name joins any package, and one without a package keeps none out", async () => {
  const shells = new Shells("any");
  const first = await shells.until(shells.beginInPackage("a", undefined));
  for (const [index, each] of [unnamed("blog"), unnamed("blog"), named("shop"), undefined].entries())
    await shells.until(shells.beginInPackage(`n${index}`, each));
  await shells.run(3_000);
  expect(first.nodes()).toHaveLength(5);
});

test.each([0, 1, 50, 299, 310])("of two packages that start %i ms apart, at most one runs", async (ms) => {
  const shells = new Shells(`together ${ms}`);
  const first = shells.beginInPackage("a", unnamed("blog"));
  await shells.run(ms);
  const results = await shells.until(
    Promise.allSettled([first, shells.beginInPackage("b", unnamed("shop"))]),
  );
  expect(results.map(({ status }) => status)).toContain("rejected");
});

test("if two packages meet when both run, the later node stops", async () => {
  const shells = new Shells("late");
  const blog = await shells.until(shells.beginInPackage("z", unnamed("blog")));
  shells.network.partition([["z"], ["a"]]);
  const shop = await shells.until(shells.beginInPackage("a", unnamed("shop")));
  shells.network.heal();
  expect(await shells.until(shop.closed, 3_000)).toMatchObject({ kind: "mismatch" });
  await shells.run(3_000);
  expect(blog.stats().cluster["membership.handshakes"]).toBe(0);
  blog.spawn();
});

test("the packages of one monorepo share a cluster, and those of two do not", async () => {
  const shells = new Shells("monorepo");
  const begin = (name: string, workspace: string) =>
    shells.until(shells.beginInPackage(name, { ...unnamed(name), workspace }));
  const api = await begin("api", "/shop");
  await begin("worker", "/shop");
  await expect(begin("web", "/blog")).rejects.toThrow("ROLLCALL_CLUSTER");
  expect(api.nodes()).toHaveLength(2);
});
