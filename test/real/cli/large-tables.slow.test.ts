import { beforeAll, describe, expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../support/eventually.ts";
import { describeUnless } from "../../support/optional.ts";
import { buildRelease, RELEASE, whyNoRelease } from "../../support/package/released-build.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const ENTRIES = 2_000;
const TIMEOUT = `--timeout-ms ${WAIT_TIMEOUT_MS}`;

/** Each command, its exit code, and its output. */
const COMMANDS = [
  ["whereis user:7", 0, /^shop-1.* {2}\{"index":7\}\n$/],
  ["whereis user:7 --scope other", 0, /^shop-1.* {2}\{"index":7\}\n$/],
  ["whereis nobody", 3, /No process holds/],
  [`call user:7 hello ${TIMEOUT}`, 0, /^7\n$/],
  [`call user:7 hello --scope other ${TIMEOUT}`, 0, /^7\n$/],
  [`call job hello ${TIMEOUT}`, 0, /^working\n$/],
  [`call pricing quote --service ${TIMEOUT}`, 0, /^5\n$/],
  ["call pricing quote", 3, /A service has this name/],
  [`call home size --object list ${TIMEOUT}`, 0, /^0\n$/],
  ["send user:7 hello", 0, /^$/],
  [`send pricing quote --service ${TIMEOUT}`, 0, /^$/],
  [`send home size --object list ${TIMEOUT}`, 0, /^$/],
] as const;

let nats: NatsServer;

beforeAll(async () => {
  nats = await NatsServer.start();
  return () => nats[Symbol.asyncDispose]();
});

const start = (library: typeof current, cluster: string, name: string) =>
  library.startNode({ cluster, name, bus: library.natsBus({ servers: nats.url }) });

async function startShop(library: typeof current, cluster: string) {
  const node = await start(library, cluster, "shop-1");
  const other = await node.scope("other");
  for (let index = 0; index < ENTRIES; index += 1) {
    const process = node.spawn(() => index);
    for (const { groups, names } of [node, other]) {
      await names.register(`user:${index}`, process, { meta: { index } });
      groups.join("room", process);
    }
  }
  node.serve(library.defineService("pricing", { calls: { quote: () => 5 } }));
  const List = library.defineObject("list", {
    state: () => ({ size: 0 }),
    calls: {},
    reads: { size: ({ size }) => size },
  });
  node.host(List);
  await node.singleton("job", () => ({ handle: () => "working" })).ready();
  return node;
}

async function check(cluster: string, line: string, code: number, output: RegExp) {
  const ended = await rollcallInProcess(line.split(" "), { NATS_URL: nats.url, ROLLCALL_CLUSTER: cluster });
  expect([ended.code, ended.stdout + ended.stderr]).toEqual([code, expect.stringMatching(output)]);
}

describe("a command beside large tables", () => {
  let node: current.ClusterNode;

  beforeAll(async () => {
    node = await startShop(current, "large");
    return () => node.stop();
  });

  async function bytesSentFor(line: string, code: number, output: RegExp) {
    const before = node.stats().frames.bytesSent;
    await check("large", line, code, output);
    await eventually(() => node.nodes().length === 1);
    return node.stats().frames.bytesSent - before;
  }

  // Each name and each member takes more than 10 bytes.
  const tableBytes = 2 * ENTRIES * 10;

  test("`names` fetches the tables", async () => {
    expect(await bytesSentFor("names user:1999", 0, /user:1999/)).toBeGreaterThan(tableBytes);
  });

  test.each(COMMANDS)("`%s` does not", async (line, code, output) => {
    expect(await bytesSentFor(line, code, output)).toBeLessThan(tableBytes);
  });
});

describeUnless(whyNoRelease(RELEASE), "a command in a cluster with the last release", () => {
  beforeAll(async () => {
    const released = await import(`${await buildRelease(RELEASE, "jetstream", "redis")}/index.js`);
    const nodes = [await startShop(released, "mixed"), await start(current, "mixed", "shop-2")];
    return () => Promise.all(nodes.map((node) => node.stop()));
  });

  test.each(COMMANDS)("`%s` works", (line, code, output) => check("mixed", line, code, output));
});
