import { beforeEach, describe, expect, test } from "vitest";
import { SECONDS, Timeline } from "../../../../../../src/addons/http/page/model/timeline.js";
import { describeVerdict, toPlainText } from "../../../../../../src/addons/http/page/text/format.js";
import { EventBuilder, nodeOf, pidOf, START_MS, silent } from "./event-builder.ts";

describe("the timeline", () => {
  let builder: EventBuilder;
  let timeline: Timeline;

  beforeEach(() => {
    builder = new EventBuilder();
    timeline = new Timeline();
  });

  const words = () => timeline.entries.map(({ parts }) => toPlainText(parts));
  const tones = () => timeline.entries.map(({ tone }) => tone);

  test("the live page's timeline lists the newest events first, each with its severity", () => {
    timeline.add(builder.event("nodes", "up", { id: nodeOf("oslo"), name: "oslo" }));
    timeline.add(builder.event("nodes", "suspect", { id: nodeOf("oslo"), name: "oslo" }));
    timeline.add(
      builder.event("nodes", "down", { id: nodeOf("oslo"), name: "oslo", reason: silent("oslo") }),
    );
    timeline.add(
      builder.event("nodes", "down", { name: "lima", reason: { ...silent("lima"), cause: "left" } }),
    );
    expect(words()).toEqual([
      "Node lima left the cluster",
      "Node oslo stopped answering",
      "Node oslo does not answer, and may be down",
      "Node oslo is up",
    ]);
    expect(tones()).toEqual(["calm", "bad", "warn", "good"]);
  });

  test("the removals of a node that went away are no faults", () => {
    const gone = { node: nodeOf("oslo"), reason: silent("oslo"), wentAway: true };
    timeline.add(builder.event("groups", "left", { group: "caches", ...gone }));
    timeline.add(builder.event("names", "unregistered", { name: "boss", ...gone }));
    expect(words()).toEqual([
      "boss (AP) is free because oslo went away",
      "oslo left group caches because it went away",
    ]);
    expect(tones()).toEqual(["calm", "calm"]);
  });

  test("the live page's timeline groups a lost node's removals into one entry for names and one for members", () => {
    for (let index = 0; index < 1_000; index += 1) {
      timeline.add(builder.unregistered(`shard/${index}`, "perth", silent("perth"), index));
      timeline.add(
        builder.event("groups", "left", { group: "workers", node: nodeOf("perth"), reason: silent("perth") }),
      );
    }
    expect(words()).toEqual([
      "1,000 memberships of perth removed: workers",
      "1,000 names of perth removed: shard/0, shard/1, shard/2, …",
    ]);
  });

  test("the live page's timeline does not group events with different nodes, reasons or times", () => {
    timeline.add(builder.registered("a", "oslo"));
    timeline.add(builder.registered("b", "lima"));
    timeline.add(builder.unregistered("c", "oslo", { kind: "released" }));
    timeline.add(builder.unregistered("d", "oslo", { kind: "normal" }));
    builder.atMs += 10_000;
    timeline.add(builder.registered("e", "oslo"));
    expect(timeline.entries).toHaveLength(5);
  });

  test("the live page's timeline reports a failover when a lost name gets a new holder", () => {
    timeline.add(builder.unregistered("billing", "delhi", silent("delhi")));
    builder.atMs += 1_200;
    timeline.add(builder.registered("billing", "cairo"));
    expect(words()[0]).toBe("billing failed over from delhi to cairo, after 1.2 s");
    expect(tones()[0]).toBe("moved");
  });

  test("the live page's timeline does not mistake ordinary changes of a name's owner for failovers", () => {
    timeline.add(builder.unregistered("a", "delhi", { kind: "released" }));
    timeline.add(builder.registered("a", "cairo"));
    expect(words()[0]).toBe("a moved from delhi to cairo");
    timeline.add(builder.unregistered("b", "delhi", silent("delhi")));
    timeline.add(builder.registered("b", "delhi"));
    expect(words()[0]).toBe("b is with delhi again");
    timeline.add(builder.unregistered("c", "delhi", silent("delhi")));
    builder.atMs += 61_000;
    timeline.add(builder.registered("c", "cairo"));
    expect(words()[0]).toBe("c (AP) registered by cairo");
  });

  test("the live page's timeline shows a lease's current holder and fencing token", () => {
    const lease = (event: string, city: string, token: string) =>
      builder.event("strict-names", event, { name: "ledger", node: nodeOf(city), pid: pidOf(city), token });
    timeline.add(lease("granted", "perth", "17"));
    timeline.add(lease("ended", "perth", "17"));
    timeline.add(lease("granted", "oslo", "18"));
    expect(words()).toEqual([
      "ledger moved from perth to oslo, token 18",
      "Lease of ledger ended: token 17 of perth",
      "ledger (CP) granted to perth, token 17",
    ]);
  });

  test.each([
    ["is down", "down", silent("perth"), "failed over"],
    ["is suspect", "suspect", undefined, "failed over"],
    ["has left", "down", { ...silent("perth"), cause: "left" }, "moved"],
    ["is back", "up", undefined, "moved"],
  ])(
    "the live page's timeline judges the move of a strict name whose node %s",
    (_label, event, reason, verb) => {
      const lease = (city: string) => ({ name: "ledger", node: nodeOf(city), pid: pidOf(city), token: "1" });
      timeline.add(builder.event("nodes", "suspect", { id: nodeOf("perth"), name: "perth" }));
      timeline.add(builder.event("nodes", event, { id: nodeOf("perth"), name: "perth", reason }));
      timeline.add(builder.event("strict-names", "ended", lease("perth")));
      timeline.add(builder.event("strict-names", "granted", lease("oslo")));
      expect(words()[0]).toBe(`ledger ${verb} from perth to oslo, token 1`);
    },
  );

  test("the live page's timeline takes only the newer events of another server", () => {
    const other = new EventBuilder();
    timeline.catchUp([builder.registered("a", "oslo")]);
    const known = other.registered("a", "oslo");
    other.skip(10);
    other.atMs += 5_000;
    timeline.restart();
    timeline.catchUp([known, other.registered("b", "oslo")]);
    expect(words()).toEqual(["b (AP) registered by oslo", "a (AP) registered by oslo"]);
    expect([timeline.missed, timeline.isCut]).toEqual([0, true]);
  });

  test.each([
    [
      "the loser exits",
      { keep: pidOf("delhi"), losers: "exit" },
      "delhi keeps it, cairo loses it, and its process ends",
    ],
    [
      "the loser keeps running",
      { keep: pidOf("cairo"), losers: "notify" },
      "cairo keeps it, delhi loses it, and its process keeps running",
    ],
    [
      "no process keeps the name",
      { keep: "none", notify: true },
      "no process keeps it. It was held by delhi and cairo",
    ],
  ])("the live page's timeline describes the outcome of a name clash: %s", (_label, verdict, expected) => {
    const contenders = ["delhi", "cairo"].map((city) => ({ pid: pidOf(city), node: nodeOf(city) }));
    timeline.add(builder.event("names", "clash", { name: "billing", contenders, verdict }));
    expect(words()).toEqual([`Clash over billing: ${expected}`]);
    expect(timeline.clashes).toHaveLength(1);
  });

  test("the live page's timeline lists a name clash once, even if several events report it", () => {
    const clashes = () =>
      timeline.clashes.map(
        ({ timelineEvent }) => `${timelineEvent.name}: ${toPlainText(describeVerdict(timelineEvent))}`,
      );
    const lost = { kind: "nameClash", name: "billing", winner: pidOf("delhi") };
    timeline.add(builder.unregistered("billing", "cairo", lost));
    timeline.add(builder.unregistered("mail", "lima", { kind: "nameClash", name: "mail" }));
    expect(clashes()).toEqual([
      "mail: no process keeps it. It was held by lima",
      "billing: delhi keeps it, cairo loses it",
    ]);
    timeline.add(
      builder.unregistered("mail", "perth", { kind: "nameClash", name: "mail", winner: pidOf("lima") }),
    );
    expect(clashes()[0]).toBe("mail: lima keeps it, perth loses it");
    expect(clashes()).toHaveLength(2);
    const contenders = ["delhi", "cairo"].map((city) => ({ pid: pidOf(city), node: nodeOf(city) }));
    const verdict = { keep: pidOf("delhi"), losers: "exit" };
    builder.atMs += 1_000;
    timeline.add(builder.event("names", "clash", { name: "billing", contenders, verdict }));
    timeline.add(builder.unregistered("billing", "cairo", lost));
    expect(clashes()).toEqual([
      "billing: delhi keeps it, cairo loses it, and its process ends",
      "mail: lima keeps it, perth loses it",
    ]);
    builder.atMs += 60_000;
    timeline.add(builder.unregistered("billing", "cairo", lost));
    expect(timeline.clashes).toHaveLength(3);
  });

  test("the live page's timeline counts events per second by category", () => {
    timeline.add(builder.registered("a", "oslo"));
    timeline.add(builder.unregistered("b", "lima", silent("lima")));
    builder.atMs += 1_000;
    timeline.add(builder.event("names", "updated", { name: "a", node: nodeOf("oslo"), pid: pidOf("oslo") }));
    const rates = timeline.rates(START_MS + 2_500);
    expect(rates).toHaveLength(SECONDS);
    expect(rates.slice(-4)).toEqual([
      { gained: 0, lost: 0, other: 0 },
      { gained: 1, lost: 1, other: 0 },
      { gained: 0, lost: 0, other: 1 },
      { gained: 0, lost: 0, other: 0 },
    ]);
  });

  test("the live page's timeline counts missed events from gaps in their sequence numbers", () => {
    timeline.add(builder.registered("a", "oslo"));
    builder.skip(5_000);
    timeline.add(builder.registered("b", "oslo"));
    expect(timeline.missed).toBe(5_000);
    expect(timeline.rates(START_MS).at(-1)).toEqual({ gained: 2, lost: 0, other: 5_000 });
    timeline.restart();
    builder.skip(-4_000);
    timeline.add(builder.registered("c", "oslo"));
    expect(timeline.missed).toBe(5_000);
  });

  test("the live page's timeline ignores duplicate events", () => {
    const timelineEvent = builder.registered("a", "oslo");
    timeline.add(timelineEvent);
    timeline.add(timelineEvent);
    expect(timeline.entries.map(({ count }) => count)).toEqual([1]);
  });

  test("the live page's timeline drops old entries, however many events arrive", () => {
    for (let second = 0; second < 2_000; second += 1) {
      timeline.add(builder.unregistered(`n${second}`, "oslo", { kind: "normal" }));
      builder.atMs += 3_000;
    }
    expect(timeline.entries).toHaveLength(400);
  });
});
