import { describe, expect, test } from "vitest";
import { ITEMS_PER_REQUEST, MAX_PENDING_RELEASES } from "../../../../src/lease/limits.ts";
import { QuorumCore } from "../../../../src/lease/quorum/core.ts";
import { ServerLink } from "../../../../src/lease/quorum/server-link.ts";
import type { AcquireItem, LeaseRequest } from "../../../../src/lease/requests.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../../src/lease/settings.ts";

/** Sets up a server link with an open session, and records the requests that it sends. */
function setUp({ isNeeded = false } = {}) {
  const core = new QuorumCore({ owner: "n1", servers: 1, settings: DEFAULT_LEASE_SETTINGS });
  core.updateClock({ monotonicMs: 1_000, wallMs: 1_000 });
  const none = (): void => undefined;
  const hooks = { onRenewed: none, onSessionLost: none, onGuarded: none, isNeeded: () => isNeeded };
  const link = new ServerLink(core, 0, hooks);
  const sent = (): readonly { readonly id: number; readonly request: LeaseRequest }[] =>
    core.takeEffects().filter((effect) => effect.kind === "send");
  link.connected();
  const [open] = sent();
  if (open === undefined) throw new Error("it opens a session");
  link.reply(open.id, { kind: "kept", serverMs: 1_000, maxToken: 0 });
  const pass = (ms: number): void => {
    core.updateClock({ monotonicMs: core.now.monotonicMs + ms, wallMs: core.now.wallMs + ms });
  };
  return { core, link, pass, sent };
}

function item(name: string, claim: number): AcquireItem {
  return { name, claim, proposal: 1, value: new Uint8Array(), ticket: undefined };
}

test("a lookup does not overtake the node's own release", () => {
  const { link, sent } = setUp();
  link.queueRelease({ name: "x", claim: 1, leave: true });
  link.read(
    "x",
    () => false,
    () => {},
  );
  link.endStep();
  expect(sent().map(({ request }) => request.kind)).toEqual(["release", "read"]);
});

describe("batching requests to acquire leases", () => {
  test("simultaneous requests to acquire leases are sent to the server as one batch", () => {
    const { link, sent } = setUp();
    const results: unknown[] = [];
    link.acquire(item("x", 1), (result) => results.push(result));
    link.acquire(item("y", 2), (result) => results.push(result));
    expect(sent()).toEqual([]);
    link.queueRelease({ name: "x", claim: 1, leave: false });
    link.acquire(item("z", 3), (result) => results.push(result));
    link.endStep();
    const requests = sent();
    expect(requests.map(({ request }) => request)).toMatchObject([
      { kind: "acquire", items: [{ name: "x" }, { name: "y" }, { name: "z" }] },
      { kind: "release", items: [{ name: "x", claim: 1 }] },
    ]);
    link.reply(requests[0]?.id ?? 0, {
      kind: "acquired",
      items: [
        { kind: "granted", token: 1 },
        { kind: "granted", token: 2 },
        { kind: "granted", token: 3 },
      ],
    });
    expect(results).toEqual([
      { kind: "granted", token: 1 },
      { kind: "granted", token: 2 },
      { kind: "granted", token: 3 },
    ]);
  });

  test("queued requests to acquire a lease are not sent if their session has ended", () => {
    const { link, sent } = setUp();
    link.send(
      { kind: "release", session: link.session ?? ("" as never), connection: 1, items: [] },
      () => undefined,
    );
    const [asked] = sent();
    const results: unknown[] = [];
    link.acquire(item("x", 1), (result) => results.push(result));
    link.reply(asked?.id ?? 0, { kind: "noSession" });
    link.endStep();
    expect(results).toEqual([undefined]);
    expect(sent().map(({ request }) => request.kind)).toEqual(["open"]);
  });
});

describe("sending lease releases to a server", () => {
  const REQUEST_MS = 1_667;

  function queueReleases({ link }: ReturnType<typeof setUp>, count: number, done?: () => void): void {
    for (let claim = 1; claim <= count; claim += 1)
      link.queueRelease({ name: `x${claim}`, claim, leave: true }, done);
  }

  test("simultaneous lease releases are batched, and not resent while in flight", () => {
    const fixture = setUp();
    queueReleases(fixture, 2 * ITEMS_PER_REQUEST + 1);
    fixture.link.endStep();
    const sizes = fixture.sent().map(({ request }) => request.kind === "release" && request.items.length);
    expect(sizes).toEqual([ITEMS_PER_REQUEST, ITEMS_PER_REQUEST, 1]);
    fixture.link.queueRelease({ name: "y", claim: 9_999, leave: true });
    fixture.link.endStep();
    expect(fixture.sent()).toMatchObject([{ request: { kind: "release", items: [{ name: "y" }] } }]);
  });

  test("acquiring, releasing and reacquiring a lease sends the three requests in that order", () => {
    const { link, sent } = setUp();
    const none = (): void => undefined;
    link.acquire(item("x", 1), none);
    link.queueRelease({ name: "x", claim: 1, leave: false });
    link.acquire(item("x", 1), none);
    link.endStep();
    expect(sent().map(({ request }) => request.kind)).toEqual(["acquire", "release", "acquire"]);
  });

  test("a refused lease release is retried together with the next release", () => {
    const { link, sent } = setUp();
    link.queueRelease({ name: "x", claim: 1, leave: false });
    link.endStep();
    link.reply(sent()[0]?.id ?? 0, {
      kind: "guarded",
      guard: "g",
      ageMs: 0,
      waitMs: 1,
      upMs: 1,
      needsFloor: false,
      empty: false,
    });
    link.endStep();
    expect(sent()).toEqual([]);
    link.queueRelease({ name: "y", claim: 2, leave: false });
    link.endStep();
    expect(sent()).toMatchObject([{ request: { items: [{ name: "x" }, { name: "y" }] } }]);
  });

  test("a large burst of lease releases does not end the client's session", () => {
    const fixture = setUp();
    const { session } = fixture.link;
    queueReleases(fixture, 4 * MAX_PENDING_RELEASES);
    fixture.link.endStep();
    expect(fixture.link.session).toBe(session);
    expect(fixture.link.isUsable).toBe(true);
  });

  test("a node closes its lease session when too many releases remain unanswered", () => {
    const fixture = setUp();
    const { link, pass, sent } = fixture;
    let gone = 0;
    queueReleases(fixture, MAX_PENDING_RELEASES + 1, () => {
      gone += 1;
    });
    link.endStep();
    pass(REQUEST_MS + 1);
    sent();
    link.queueRelease({ name: "y", claim: 99_999, leave: true });
    link.endStep();
    const requests = sent();
    expect(requests.map(({ request }) => request.kind)).toEqual(["close", "open"]);
    link.queueRelease({ name: "z", claim: 100_000, leave: true }, () => {
      gone += 1;
    });
    expect(gone).toBe(0);
    link.reply(requests[0]?.id ?? 0, { kind: "closed" });
    expect(gone).toBe(MAX_PENDING_RELEASES + 2);
  });

  test("a client that still needs its lease session keeps it despite too many unanswered releases", () => {
    const fixture = setUp({ isNeeded: true });
    const { link, pass, sent } = fixture;
    const { session } = link;
    queueReleases(fixture, MAX_PENDING_RELEASES + 1);
    link.endStep();
    const [first] = sent();
    pass(REQUEST_MS + 1);
    link.queueRelease({ name: "y", claim: 99_999, leave: true });
    link.endStep();
    expect(link.session).toBe(session);
    const items = Array.from({ length: ITEMS_PER_REQUEST }, () => ({ next: undefined }));
    expect(link.isUsable).toBe(false);
    link.reply(first?.id ?? 0, { kind: "failed", message: "busy" });
    expect([link.isReachable, link.isUsable]).toEqual([true, false]);
    link.endStep();
    link.queueRelease({ name: "z", claim: 100_000, leave: true });
    link.endStep();
    const [again] = sent();
    link.reply(again?.id ?? 0, { kind: "released", items });
    expect(link.isUsable).toBe(true);
    expect(link.session).toBe(session);
  });
});

test("a client does not retry a failed release of a lease that it has since acquired", () => {
  const { link, sent } = setUp();
  link.queueRelease({ name: "x", claim: 1, leave: false });
  link.endStep();
  link.store("attach", { name: "x", claim: 1, token: 5, value: new Uint8Array() }, () => undefined);
  link.endStep();
  const [release, attach] = sent();
  link.reply(release?.id ?? 0, { kind: "failed", message: "not now" });
  link.reply(attach?.id ?? 0, { kind: "confirmed", items: [{ kind: "stored" }] });
  link.queueRelease({ name: "y", claim: 2, leave: true });
  link.endStep();
  expect(sent().map(({ request }) => request)).toMatchObject([{ kind: "release", items: [{ name: "y" }] }]);
});
