import { beforeEach, describe, expect, test } from "vitest";
import { missingNodes, summarizeHealth } from "../../../../../../src/addons/http/page/model/health.js";
import { Model } from "../../../../../../src/addons/http/page/model/model.js";
import { topMatches } from "../../../../../../src/addons/http/page/model/search.js";
import { toPlainText } from "../../../../../../src/addons/http/page/text/format.js";
import { EventBuilder, nodeOf, pidOf, START_MS, silent } from "./event-builder.ts";

const HELLO = {
  self: nodeOf("oslo"),
  name: "oslo",
  cluster: "harbour",
  version: "1.0.0",
  scope: "default",
  scopes: ["default"],
  at: new Date(START_MS).toISOString(),
  timeline: "one",
};

describe("the live page's model", () => {
  let model: Model;

  beforeEach(() => {
    model = new Model();
    model.applyEvent("hello", JSON.stringify(HELLO), START_MS - 5_000);
  });

  const applyEvent = (table: string, event: string, data: unknown) =>
    model.applyEvent(event, JSON.stringify({ table, data }), START_MS);
  const state = (table: string, items: readonly unknown[], event = "state", last = true) =>
    applyEvent(table, event, { items, last });
  const name = (name: string, city: string) => ({ name, pid: pidOf(city), node: nodeOf(city), meta: null });
  const member = (group: string, city: string, serial = 1) => ({
    group,
    pid: pidOf(city, serial),
    node: nodeOf(city),
    meta: null,
    joins: 1,
  });
  const node = (city: string, state = "up") => ({ id: nodeOf(city), name: city, state, scopes: ["default"] });
  const lost = (city: string, more: object = {}) => ({
    id: nodeOf(city),
    name: city,
    reason: silent(city),
    at: new Date(START_MS).toISOString(),
    names: 2,
    members: 3,
    ...more,
  });
  const now = (afterMs: number) => {
    const { details, headline, tone } = summarizeHealth(model, START_MS + afterMs);
    return { tone, headline, details: toPlainText(details) };
  };

  test("the live page counts a lease-backed singleton once, on the node that runs it", () => {
    const candidate = (city: string, runs: boolean) => ({
      ...member("singleton:job", city),
      meta: { strict: true, runs },
    });
    state("groups", [candidate("oslo", true), candidate("lima", false)]);
    state("locks", [{ name: "job", holders: [{ ...name("job", "oslo"), token: "7" }] }]);
    expect([...model.strictRows()]).toMatchObject([{ name: "job", holders: [{ token: "7" }] }]);
    applyEvent("groups", "left", candidate("oslo", true));
    applyEvent("groups", "updated", candidate("lima", true));
    expect([...model.strictRows()]).toMatchObject([{ name: "job", holders: [{ node: nodeOf("lima") }] }]);
    expect(["oslo", "lima"].map((city) => model.holdings(nodeOf(city)).strict)).toEqual([0, 1]);
  });

  test("the live page hides internal groups and CLI nodes from its counts by default", () => {
    state("nodes", [node("oslo"), node("lima"), node("rollcall-cli-a")]);
    state("lost-nodes", [lost("rollcall-cli-b")]);
    state("groups", [
      ...["objects:cart", "pubsub:app:news"].map((group) => ({ ...member(group, "lima"), internal: true })),
      member("services:mail", "lima"),
    ]);
    expect(model.hidden).toEqual({ nodes: 1, groups: 2, members: 2 });
    expect(model.holdings(nodeOf("lima")).members).toBe(1);
    expect(summarizeHealth(model, START_MS).headline).toBe("Both nodes are reachable");
    model.showsInternal = true;
    expect(model.holdings(nodeOf("lima")).members).toBe(3);
    expect(summarizeHealth(model, START_MS).headline).toBe("3 of 4 nodes are reachable");
  });

  test("the live page computes the clock skew between the node and the browser", () => {
    expect(model.skewMs).toBe(5_000);
  });

  test("the live page keeps showing the old table until the new one is fully received", () => {
    state("names", [name("a", "oslo")]);
    state("names", [name("b", "oslo")], "resync", false);
    expect([...model.names.keys()]).toEqual(["a"]);
    state("names", [name("c", "oslo")], "resync");
    expect([...model.names.keys()]).toEqual(["b", "c"]);
    expect(model.holdings(nodeOf("oslo"))).toEqual({ names: 2, strict: 0, members: 0 });
  });

  test("the live page discards a partly received table when the table is resent", () => {
    state("names", [name("a", "oslo")], "state", false);
    model.applyEvent("hello", JSON.stringify(HELLO), START_MS);
    state("names", [name("b", "oslo")]);
    expect([...model.names.keys()]).toEqual(["b"]);
  });

  test("the live page reports when a table is resynchronized, but not when it is first loaded", () => {
    state("names", []);
    state("events", [], "resync");
    expect(model.resyncedAtMs).toBe(Number.NEGATIVE_INFINITY);
    state("groups", [], "resync");
    expect(model.resyncedAtMs).toBe(START_MS);
  });

  test("the live page keeps per-node counts correct through every change", () => {
    applyEvent("names", "registered", name("a", "oslo"));
    applyEvent("names", "registered", name("a", "lima"));
    applyEvent("names", "updated", name("a", "lima"));
    applyEvent("groups", "joined", member("g", "lima", 1));
    applyEvent("groups", "joined", member("g", "lima", 2));
    applyEvent("groups", "updated", member("g", "lima", 2));
    applyEvent("locks", "updated", { name: "s", holders: [name("s", "lima"), name("s", "lima")] });
    expect(model.holdings(nodeOf("lima"))).toEqual({ names: 1, strict: 1, members: 2 });
    expect(model.holdings(nodeOf("oslo"))).toEqual({ names: 0, strict: 0, members: 0 });
    applyEvent("names", "unregistered", name("a", "lima"));
    applyEvent("groups", "left", member("g", "lima", 1));
    applyEvent("groups", "left", member("g", "lima", 1));
    applyEvent("groups", "left", member("g", "lima", 2));
    applyEvent("locks", "removed", { name: "s" });
    expect(model.holdings(nodeOf("lima"))).toEqual({ names: 0, strict: 0, members: 0 });
    expect([model.members, model.groups.size]).toEqual([0, 0]);
  });

  test("the live page resets its timeline only when it connects to a new server instance", () => {
    const timelineEvent = new EventBuilder().registered("a", "oslo");
    applyEvent("events", "registered", timelineEvent);
    model.applyEvent("hello", JSON.stringify(HELLO), START_MS);
    applyEvent("events", "registered", timelineEvent);
    expect(model.timeline.entries[0]?.count).toBe(1);
    model.applyEvent("hello", JSON.stringify({ ...HELLO, timeline: "two" }), START_MS);
    applyEvent("events", "registered", timelineEvent);
    expect(model.timeline.entries[0]?.count).toBe(2);
  });

  test("the live page's health summary is unknown until the first event arrives", () => {
    expect(summarizeHealth(new Model(), START_MS).tone).toBe("unknown");
  });

  test("the live page's health summary shows how many nodes are reachable", () => {
    state("nodes", [node("oslo")]);
    expect(now(0)).toMatchObject({ tone: "alone", headline: "This node is alone" });
    state("nodes", [node("oslo"), node("lima")]);
    expect(now(0)).toMatchObject({ tone: "good", headline: "Both nodes are reachable" });
    applyEvent("nodes", "suspect", node("lima", "suspect"));
    expect(now(0)).toEqual({
      tone: "warn",
      headline: "1 of 2 nodes is reachable",
      details: "lima does not answer, and may be down.",
    });
  });

  test("the live page's health summary shows a node's loss and return, with times and name clashes", () => {
    state("nodes", [node("oslo"), node("lima"), node("cairo")]);
    state("lost-nodes", [
      lost("perth"),
      lost("delhi", { reason: { ...silent("delhi"), cause: "disconnected" } }),
    ]);
    expect(now(12_000)).toEqual({
      tone: "bad",
      headline: "3 of 5 nodes are reachable",
      details:
        "delhi disconnected 12 s ago. perth stopped answering 12 s ago. 4 names and 6 memberships removed.",
    });
    const backAt = new Date(START_MS + 20_000).toISOString();
    applyEvent("nodes", "up", node("perth"));
    applyEvent("nodes", "up", node("delhi"));
    for (const city of ["perth", "delhi"]) applyEvent("lost-nodes", "lost", lost(city, { backAt }));
    const contenders = ["delhi", "cairo"].map((city) => ({ pid: pidOf(city), node: nodeOf(city) }));
    const verdict = { keep: pidOf("delhi"), losers: "exit" };
    applyEvent(
      "events",
      "clash",
      new EventBuilder().event("names", "clash", { name: "a", contenders, verdict }),
    );
    expect(now(25_000)).toEqual({
      tone: "healed",
      headline: "All 5 nodes are reachable again",
      details: "delhi and perth were away for 20 s. 1 name clash settled.",
    });
    expect(now(200_000).headline).toBe("All 5 nodes are reachable");
  });

  test("nodes that went away are no split, and their restart is no healing", () => {
    const gone = { reason: { kind: "nodeDown", cause: "disconnected" }, wentAway: true };
    state("nodes", [node("oslo"), node("lima")]);
    state("lost-nodes", [lost("perth", gone), lost("delhi", gone)]);
    expect(now(3_000)).toMatchObject({ tone: "good", details: "delhi and perth went away 3 s ago. " });
    const backAt = new Date(START_MS).toISOString();
    state("lost-nodes", [lost("lima", { ...gone, backAt, id: "lima@earlier" })]);
    expect(now(3_000).tone).toBe("good");
    state("lost-nodes", [lost("lima", { ...gone, backAt })]);
    expect(now(3_000).tone).toBe("healed");
  });

  test("sentences fit several nodes, and leave out counts of zero", () => {
    const cutOff = { reason: { kind: "nodeDown", cause: "disconnected" }, names: 0 };
    state("nodes", [node("oslo")]);
    state("lost-nodes", [lost("perth", cutOff), lost("delhi", cutOff)]);
    expect(now(3_000).details).toBe("delhi and perth disconnected 3 s ago. 6 memberships removed.");
    const events = new EventBuilder();
    const contenders = ["oslo", "lima", "perth"].map((city) => ({ pid: pidOf(city), node: nodeOf(city) }));
    const verdict = { keep: pidOf("oslo"), losers: "exit" };
    model.timeline.add(events.event("names", "clash", { name: "b", contenders, verdict }));
    model.timeline.add(events.unregistered("a", "perth", silent("perth")));
    expect(model.timeline.entries.map(({ parts }) => toPlainText(parts))).toEqual([
      "a (AP) is free because perth stopped answering",
      "Clash over b: oslo keeps it, lima and perth lose it, and their processes end",
    ]);
  });

  test("the live page's health summary ignores graceful stops and restarts, and its alerts expire", () => {
    state("nodes", [node("oslo"), node("lima")]);
    state("lost-nodes", [lost("perth", { reason: { ...silent("perth"), cause: "left" } })]);
    expect(now(1_000).tone).toBe("good");
    expect(missingNodes(model, START_MS + 29_000)).toHaveLength(1);
    expect(missingNodes(model, START_MS + 31_000)).toEqual([]);
    const backAt = new Date(START_MS).toISOString();
    state("lost-nodes", [lost("perth", { backAt })]);
    expect(missingNodes(model, START_MS)).toEqual([]);
    state("lost-nodes", [lost("lima", { reason: { ...silent("lima"), cause: "replaced" }, backAt })]);
    expect(now(1_000).headline).toBe("Both nodes are reachable");
    state("lost-nodes", [lost("perth")]);
    expect(now(599_000).tone).toBe("bad");
    expect(now(601_000).tone).toBe("good");
  });
});

describe("topMatches", () => {
  test("the live page's search returns the first matches in sorted order, and counts all matches", () => {
    const numbers = Array.from({ length: 10_000 }, (_, index) => (index * 7_919) % 10_007);
    const search = { text: "7", textsOf: (number: number) => [`#${number}`], limit: 50 };
    const { count, first } = topMatches(numbers, { ...search, isBefore: (one, other) => one < other });
    const sorted = numbers.filter((number) => `${number}`.includes("7")).sort((a, b) => a - b);
    expect(count).toBe(sorted.length);
    expect(first).toEqual(sorted.slice(0, 50));
  });

  test("the live page's search puts the exact match first, and keeps rows in use beyond the limit", () => {
    const names = ["b:Leader", "a:leader", "LEADER", "other", "Leader", "c:leader", "d:leader"];
    const isKept = (name: string) => ["other", "Leader", "d:leader"].includes(name);
    expect(topMatches(names, { text: "Leader", textsOf: (name) => [name], isKept, limit: 3 })).toEqual({
      first: ["Leader", "LEADER", "b:Leader", "d:leader"],
      count: 6,
    });
  });
});
