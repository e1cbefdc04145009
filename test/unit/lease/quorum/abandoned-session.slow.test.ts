import { expect, test } from "vitest";
import { MAX_PENDING_RELEASES } from "../../../../src/lease/limits.ts";
import type { LeaseReply } from "../../../../src/lease/requests.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";

const TOKEN = 7;
const STORED: LeaseReply = { kind: "confirmed", items: [{ kind: "stored" }] };

/** Returns a scripted node with a renewal in flight at each server. */
function renewing(): ScriptedQuorum {
  const script = new ScriptedQuorum();
  script.advance(3_400);
  return script;
}

/** The server's clock has jumped, so the node closes its session there and opens another. */
function abandon(script: ScriptedQuorum, server: number): void {
  script.reply(server, "renew", { kind: "kept", serverMs: script.nowMs + 60_000, maxToken: 0 });
  expect(script.open(server, "close")).toHaveLength(1);
  script.keep(server);
}

/** Makes server 1 lose the session. The name survives only if the votes of servers 0 and 2 both count. */
function isLostWithoutServer1(script: ScriptedQuorum): boolean {
  script.reply(1, "renew", { kind: "noSession" });
  return script.effectsOf("lost").length > 0;
}

test.each(["before", "after"])(
  "a server's lease grant received %s the client abandons that session does not count toward a majority",
  (when) => {
    const script = renewing();
    script.acquire("x");
    if (when === "before") script.grant(0, TOKEN);
    abandon(script, 0);
    if (when === "after") script.grant(0, TOKEN);
    script.grant(1, TOKEN);
    expect(script.effectsOf("granted")).toEqual([]);
  },
);

test.each([
  ["does not count if the client abandoned that session", true],
  ["counts toward the majority while its session is alive", false],
])("a slow server's lease grant %s", (_, isAbandoned) => {
  const script = renewing();
  script.acquire("x");
  script.grant(1, TOKEN);
  script.grant(2, TOKEN);
  if (isAbandoned) abandon(script, 0);
  script.grant(0, TOKEN);
  expect(isLostWithoutServer1(script)).toBe(isAbandoned);
});

test.each([
  ["does not count if the client abandoned that session", true],
  ["counts toward the majority while its session is alive", false],
])("a slow server's lease grant with a corrected fencing token %s", (_, isAbandoned) => {
  const script = renewing();
  script.acquire("x");
  script.grant(1, TOKEN);
  script.grant(2, TOKEN);
  script.grant(0, TOKEN - 1);
  if (isAbandoned) abandon(script, 0);
  script.reply(0, "attach", STORED);
  expect(isLostWithoutServer1(script)).toBe(isAbandoned);
});

test("a late renewal reply from an abandoned lease session does not affect the next session", () => {
  const script = renewing();
  script.advance(1_700);
  expect(script.open(0, "renew")).toHaveLength(2);
  script.reply(0, "renew", { kind: "kept", serverMs: script.nowMs + 60_000, maxToken: 0 });
  script.reply(0, "renew", { kind: "kept", serverMs: script.nowMs + 60_000, maxToken: 0 });
  for (const server of [1, 2]) script.keep(server);
  script.acquire("x");
  expect([0, 1, 2].map((server) => script.open(server, "acquire").length)).toEqual([0, 1, 1]);
});

test.each<[string, LeaseReply, boolean]>([
  ["counts as confirmed once the server has closed the client's session", { kind: "closed" }, true],
  ["counts as confirmed if the server no longer knows the client's session", { kind: "noSession" }, true],
  ["stays unconfirmed if closing the client's session fails", { kind: "failed", message: "busy" }, false],
])("an unanswered lease release %s", (_label, reply, confirmed) => {
  const script = renewing();
  script.acquire("x");
  for (const server of [0, 1, 2]) script.grant(server, TOKEN);
  script.step({
    kind: "releaseAll",
    command: 2,
    claims: [{ name: "x", claim: script.effectsOf("granted")[0]?.claim ?? 0 }],
  });
  script.reply(1, "release", { kind: "released", items: [{ next: undefined }] });
  abandon(script, 0);
  expect(script.effectsOf("released")).toEqual([]);
  script.reply(0, "close", reply);
  script.advance(1_700);
  expect(script.effectsOf("released")).toMatchObject([{ confirmed }]);
});

test("unanswered releases do not close a lease session that still holds another lease", () => {
  const script = new ScriptedQuorum(1);
  const inputs = Array.from({ length: MAX_PENDING_RELEASES + 3 }, (_, command) => {
    return {
      kind: "acquire",
      command,
      name: `${command}`,
      value: new Uint8Array(),
      wait: false,
      timeoutMs: 1,
    } as const;
  });
  script.step({ kind: "together", inputs });
  for (
    let [sent] = script.open(0, "acquire");
    sent?.request.kind === "acquire";
    [sent] = script.open(0, "acquire")
  ) {
    const items = sent.request.items.map(() => ({ kind: "granted", token: TOKEN }) as const);
    script.reply(0, "acquire", { kind: "acquired", items });
  }
  const granted = script.effectsOf("granted");
  script.step({ kind: "releaseAll", command: -1, claims: granted.slice(2) });
  script.advance(1_700);
  script.step({ kind: "releaseAll", command: -2, claims: granted.slice(1, 2) });
  expect([script.machine.size, script.open(0, "close")]).toEqual([1, []]);
});
