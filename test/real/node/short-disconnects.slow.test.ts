import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../support/eventually.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";
import { describeUnless } from "../../support/optional.ts";
import { buildRelease, RELEASE, whyNoRelease } from "../../support/package/released-build.ts";
import { ownedPerTest } from "../../support/per-test.ts";
import { NodeProcess } from "../../support/processes/node-process.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import type { Command, Ledger, Setup } from "./short-disconnects-node.ts";

/** Set `LEDGER_CUTS=50` for a long run. */
const CUTS = Number(process.env["LEDGER_CUTS"] ?? 3);
const CUT_MS = [1_500, 300, 1_500, 3_000, 600, 800, 1_000, 2_000];
/** A cut of this length lasts until both peers have declared the node down. */
const DOWN_MS = 1_500;
/** More bytes than a peer buffers for a node that is down, but too few messages to fill a mailbox on a busy machine. */
const BURST = 1_000;
/** The commits of the nodes that do not run this build, by node name. */
const COMMITS: Readonly<Record<string, string>> = { released: RELEASE };
/** What a cluster of only released nodes logs in this test. */
const KNOWN_WARNINGS = [/^A node was lost/];

const own = ownedPerTest();

class LedgerNode extends NodeProcess {
  readonly proxy: TcpProxy;

  constructor(proxy: TcpProxy, setup: Setup) {
    super(setup.name, new URL("short-disconnects-node.ts", import.meta.url), [JSON.stringify(setup)]);
    this.proxy = proxy;
  }

  command(command: Command): void {
    this.type(JSON.stringify(command));
  }

  /** Returns a function that waits for a matching line that was printed after this call. */
  expectLine(pattern: RegExp): () => Promise<void> {
    const { length } = this.stdout;
    return () => eventually(() => pattern.test(this.stdout.slice(length)), { what: () => this.output });
  }
}

async function startNodes(names: readonly string[]): Promise<LedgerNode[]> {
  const nats = own(await NatsServer.start());
  const storeFolder = mkdtempSync(join(tmpdir(), "rollcall-ledger-"));
  own({ [Symbol.asyncDispose]: async () => rmSync(storeFolder, { recursive: true }) });
  const nodes: LedgerNode[] = [];
  for (const name of names) {
    const proxy = own(await TcpProxy.start(nats.port));
    const commit = COMMITS[name];
    const library = commit === undefined ? undefined : `${await buildRelease(commit)}/index.js`;
    const peers = names.filter((peer) => peer !== name).map((peer) => ({ name: peer, callMs: undefined }));
    const servers = `nats://127.0.0.1:${proxy.port}`;
    nodes.push(own(new LedgerNode(proxy, { name, servers, library, storeFolder, peers })));
  }
  await Promise.all(nodes.map((node) => node.says('"ready"')));
  return nodes;
}

/** Cuts one node off, and checks that what it queues meanwhile arrives. */
async function cut(nodes: readonly LedgerNode[], round: number): Promise<void> {
  const victim = nodes[round % nodes.length] ?? expect.unreachable();
  const others = nodes.filter((node) => node !== victim);
  const receiver = others[round % others.length] ?? expect.unreachable();
  const cutMs = CUT_MS[round % CUT_MS.length] ?? 0;
  const id = `cut ${round}`;
  // A bare cut rarely hits an operation in flight, so the link first loses the replies, or everything.
  if (round % 5 < 3) victim.proxy.holdReplies();
  else if (round % 5 === 3) victim.proxy.stall();
  await pause(150);
  const noticed = victim.expectLine(/"kind":"disconnected"/);
  const downs = cutMs < DOWN_MS ? [] : others.map((node) => node.expectLine(/"kind":"down"/));
  victim.proxy.cut();
  const elapsed = pause(cutMs);
  await noticed();
  const size = BURST;
  victim.command({ kind: "burst", id, to: receiver.name, size });
  await Promise.all([elapsed, victim.saw("queued", { id }), ...downs.map((down) => down())]);
  victim.proxy.heal();
  expect(await receiver.saw("burst", { id })).toMatchObject({ id, count: size });
  await expectProgress(nodes, id);
}

async function expectProgress(nodes: readonly LedgerNode[], id: string): Promise<void> {
  for (const node of nodes) node.command({ kind: "progress", id });
  await Promise.all(nodes.map((node) => node.saw("progress", { id })));
}

async function runCuts(names: readonly string[]): Promise<Ledger[]> {
  const nodes = await startNodes(names);
  await expectProgress(nodes, "start");
  for (let round = 0; round < CUTS; round += 1) await cut(nodes, round);
  for (const node of nodes) node.command({ kind: "finish" });
  await Promise.all(nodes.map((node) => node.saw("finished")));
  for (const node of nodes) node.command({ kind: "report" });
  return Promise.all(nodes.map(async (node) => (await node.saw("ledger"))["ledger"] as Ledger));
}

/** The least and the most times that an operation with this result may have taken effect. */
function allowedEffects(id: string, result: string): readonly [number, number] {
  if (result.startsWith("none")) return [0, 0];
  const least = result === "done" && !id.startsWith("send") ? 1 : 0;
  return [least, 1];
}

function expectBalanced(ledgers: readonly Ledger[]): void {
  const counts = new Map<string, number>();
  for (const id of ledgers.flatMap(({ effects }) => effects)) counts.set(id, (counts.get(id) ?? 0) + 1);
  const wrong = ledgers
    .flatMap(({ results }) => Object.entries(results))
    .map(([id, result]) => ({ id, result, count: counts.get(id) ?? 0 }))
    .filter(({ count, id, result }) => {
      const [least, most] = allowedEffects(id, result);
      return count < least || count > most;
    });
  expect(wrong).toEqual([]);
  for (const { stats } of ledgers)
    expect(stats).toMatchObject({
      bugs: 0,
      messages: { malformed: 0 },
      frames: { dropped: { malformed: 0 } },
    });
}

describe.concurrent("short disconnects", { timeout: (CUTS + 2) * WAIT_TIMEOUT_MS }, () => {
  test("the ledger of updates, calls and sends balances", async () => {
    expectBalanced(await runCuts(["a", "b", "c"]));
  });

  for (const [name, commit] of Object.entries(COMMITS))
    describeUnless(whyNoRelease(commit), `beside a node of release ${commit}`, () => {
      test("the ledger balances, and the released node logs no new warning", async () => {
        const ledgers = await runCuts(["a", "b", name]);
        expectBalanced(ledgers);
        const isNew = (warning: string): boolean => !KNOWN_WARNINGS.some((known) => known.test(warning));
        expect(ledgers.at(-1)?.warnings.filter(isNew)).toEqual([]);
      });
    });
});
