/**
 * A node that updates names, calls and sends to its peers, and keeps a ledger of what it asked for and what it ran. It reads
 * commands from standard input, and prints events as JSON lines.
 */
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import type * as Rollcall from "../../../src/index.ts";

export interface Setup {
  readonly name: string;
  readonly servers: string;
  /** The entry point of a release. Default: this build. */
  readonly library: string | undefined;
  readonly storeFolder: string;
  /** Calls to a peer have no timeout unless one is given, so a lost call that goes unnoticed never ends. */
  readonly peers: readonly { readonly name: string; readonly callMs: number | undefined }[];
}

export type Command =
  | { readonly kind: "burst"; readonly id: string; readonly to: string; readonly size: number }
  /** Waits until every kind of operation to every peer has succeeded again. */
  | { readonly kind: "progress"; readonly id: string }
  | { readonly kind: "finish" | "report" };

/** An operation's id is `KIND FROM TO SERIAL`. */
export interface Ledger {
  /** `done`, or the `outcome` and `code` of the error. */
  readonly results: Record<string, string>;
  /** The operations that took effect, in order. */
  readonly effects: string[];
  readonly warnings: string[];
  readonly stats: Rollcall.NodeStats;
}

const PAUSE_MS = 40;
const BURST_MESSAGE_BYTES = 10_000;
/** Only a cut takes a node down, however busy the machine is. */
const NEVER_MS = 600_000;

const { library, name, peers, servers, storeFolder }: Setup = JSON.parse(process.argv[2] ?? "");
const rollcall: typeof Rollcall = await (library ? import(library) : import("../../../src/index.ts"));
const results: Ledger["results"] = {};
const effects: string[] = [];
const warnings: string[] = [];
const print = (kind: string, fields = {}): void => console.log(JSON.stringify({ kind, ...fields }));

const warn = (_fields: unknown, message = ""): void => void warnings.push(message);
const bus = rollcall.natsBus({ servers });

const node = await rollcall.startNode({
  cluster: "ledger",
  name,
  bus: {
    kind: bus.kind,
    connect: (options) =>
      bus.connect({
        ...options,
        onStatus(status) {
          options.onStatus(status);
          print(status.kind);
        },
      }),
  },
  logger: { debug() {}, info() {}, warn, error: warn },
  failureDetection: { suspectAfterMs: NEVER_MS / 2, deadAfterMs: NEVER_MS, busGraceMs: NEVER_MS },
});

const deskOf = (owner: string) =>
  rollcall.defineService(`desk-${owner}`, {
    calls: { write: (_context, id: string) => effects.push(id) },
  });
const accountOf = (owner: string) =>
  rollcall.defineObject(`account-${owner}`, {
    state: () => ({ ids: [] as string[] }),
    calls: { pay: (self, id: string) => self.state.ids.push(id) },
    reads: { ids: (state) => state.ids },
  });
const Account = accountOf(name);
node.serve(deskOf(name));
node.host(Account, { store: rollcall.fileObjects(storeFolder) });

const inbox = node.spawn((id) => effects.push(String(id)));
let burstCount = 0;
const collector = node.spawn((message) => {
  if (typeof message === "object") burstCount += 1;
  else {
    print("burst", { id: message, count: burstCount });
    burstCount = 0;
  }
});
for (const peer of peers)
  await node.names.register(`counter ${name} ${peer.name}`, inbox, { meta: { count: 0 } });
void (async () => {
  for await (const event of node.names.watch<{ id: string }>({ prefix: `counter ${name} ` }))
    if (event.kind === "updated") effects.push(event.registration.meta.id);
})();
void (async () => {
  for await (const event of node.watchNodes()) if (event.kind === "down") print("down");
})();
await node.names.register(`collector ${name}`, collector);
await node.names.register(`inbox ${name}`, inbox);

let isFinished = false;
const loops = new Map<string, Promise<void>>();
/** The loops that `progress` waits for. */
const behind = new Set<string>();

async function repeat(prefix: string, operation: (id: string) => unknown): Promise<void> {
  for (let serial = 0; !isFinished; serial += 1) {
    const id = `${prefix} ${serial}`;
    const wasBehind = behind.has(prefix);
    try {
      await operation(id);
      results[id] = "done";
      if (wasBehind) behind.delete(prefix);
    } catch (error) {
      const { code, outcome = "unknown" } = error as { code: string; outcome?: string };
      results[id] = `${outcome} ${code}`;
    }
    await sleep(PAUSE_MS);
  }
}

for (const { callMs: timeoutMs = Infinity, name: to } of peers) {
  const { pid } = await node.names.waitFor(`inbox ${to}`, { timeoutMs: Infinity });
  const [desk, account] = [node.service(deskOf(to), { timeoutMs }), accountOf(to)];
  const operations: Record<string, (id: string) => unknown> = {
    update: (id) =>
      node.names.update(
        `counter ${to} ${name}`,
        (meta) => ({ count: (meta as { count: number }).count + 1, id }),
        { timeoutMs: Infinity },
      ),
    call: (id) => node.call(pid, id, { timeoutMs }),
    service: (id) => desk.write(id),
    object: (id) => node.object(account, name, { id, timeoutMs }).pay(id),
    send: (id) => node.send(pid, id),
  };
  for (const [kind, operation] of Object.entries(operations))
    loops.set(`${kind} ${name} ${to}`, repeat(`${kind} ${name} ${to}`, operation));
}
print("ready");

async function run(command: Command): Promise<void> {
  if (command.kind === "burst") {
    const to = { name: `collector ${command.to}` };
    for (let serial = 0; serial < command.size; serial += 1)
      node.send(to, new Uint8Array(BURST_MESSAGE_BYTES));
    print("queued", { id: command.id });
    await node.flushed({ timeoutMs: Infinity });
    await node.settled({ timeoutMs: Infinity });
    node.send(to, command.id);
  } else if (command.kind === "progress") {
    for (const prefix of loops.keys()) behind.add(prefix);
    const timer = setInterval(() => print("behind", { loops: [...behind] }), 10_000);
    while (behind.size > 0) await sleep(PAUSE_MS);
    clearInterval(timer);
    print("progress", { id: command.id });
  } else if (command.kind === "finish") {
    isFinished = true;
    await Promise.all(loops.values());
    print("finished");
  } else {
    for (const peer of peers)
      effects.push(...(await node.object(Account, peer.name, { timeoutMs: Infinity }).ids()));
    print("ledger", { ledger: { results, effects, warnings, stats: node.stats() } satisfies Ledger });
  }
}

createInterface({ input: process.stdin })
  .on("line", (line) => void run(JSON.parse(line)))
  .on("close", () => process.exit(0));
