import { afterAll, beforeAll, expect, test } from "vitest";
import { defineError, defineService } from "../../../src/index.ts";
import { SingleNodeCluster } from "../../support/cli/cluster.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { eventually } from "../../support/eventually.ts";

const jobs: AbortSignal[] = [];
const Pricing = defineService("pricing", {
  calls: {
    work: ({ signal }) => new Promise(() => jobs.push(signal)),
    fail: () => Promise.reject(new Error("sold out")),
    refuse: (_, code: unknown) => Promise.reject(Object.assign(new Error("refused"), { code })),
  },
  reads: { echo: (_, ...args: unknown[]) => args },
  streams: { history: () => [1] },
});

let shop: SingleNodeCluster;

beforeAll(async () => {
  shop = await SingleNodeCluster.open();
  shop.node.serve(Pricing, { concurrency: 8 });
});

afterAll(async () => {
  await shop[Symbol.asyncDispose]();
});

const run = (...words: readonly string[]) => rollcallInProcess(words, shop.variables);

test.each([
  ["no arguments", ["echo"], "[]\n"],
  ["separate arguments", ["echo", "apple", "-5", '{"a":1}'], '["apple",-5,{"a":1}]\n'],
  ["method name and arguments given as one JSON message", ['{"call":"echo","args":["pear"]}'], '["pear"]\n'],
])("`call --service` passes command-line arguments to the service method: %s", async (_, words, stdout) => {
  expect(await run("call", "pricing", ...words, "--service")).toStrictEqual({
    code: 0,
    stdout,
    stderr: "",
  });
});

test("`call --service --key` routes a key to the same service instance as the library API does", async () => {
  const define = (answer: number) => defineService("cache", { calls: { which: () => answer } });
  const instances = Array.from({ length: 8 }, (_, index) => shop.node.serve(define(index)));
  for (const key of ["a", "b", "c"]) {
    const expected = await shop.node.service(define(0), { key }).which();
    expect((await run("call", "cache", "which", "--service", "--key", key)).stdout).toBe(`${expected}\n`);
  }
  await Promise.all(instances.map((instance) => instance.close()));
});

test.each([
  ["a method that throws", "call pricing fail", 1, /sold out.* \(outcome: unknown\)\n$/],
  ["a call to a streaming method", "call pricing history", 2, /is a stream.* \(outcome: none\)\n$/],
  ["a message to a streaming method", "send pricing history", 2, /is a stream.* \(outcome: none\)\n$/],
  ["an unknown method", "call pricing lost --timeout-ms 50", 4, /lost.* \(outcome: none\)\n$/],
  ["an unknown service", "call lost echo --timeout-ms 50", 3, /lost.* \(outcome: none\)\n$/],
  ["a message to an unknown service", "send lost echo --timeout-ms 50", 3, /lost.* \(outcome: none\)\n$/],
])(
  "the CLI's error for a failed service request says whether the method may have run: %s",
  async (_, line, code, stderr) => {
    expect(await run(...line.split(" "), "--service")).toStrictEqual({
      code,
      stdout: "",
      stderr: expect.stringMatching(stderr),
    });
  },
);

test.each([
  ["--key without --service", "call pricing echo --key a", "--key needs --service"],
  ["--meta without --service", "call home todos --object list --meta {}", "--meta needs --service"],
  ["--meta that is not an object", "call pricing echo --service --meta 5", "a plain object"],
  ["--service with --object", "call pricing echo --service --object list", "cannot be used with"],
  ["--service with --strict", "send pricing echo --service --strict", "cannot be used with"],
  ["extra arguments in a message to a registered name", "send printer hello world", "too many arguments"],
  [
    "extra arguments after a complete JSON message to a service",
    'call pricing {"call":"echo"} 1 --service',
    "too many arguments",
  ],
])("the CLI rejects an invalid combination of arguments: %s", async (_, line, text) => {
  expect(await run(...line.split(" "))).toMatchObject({ code: 2, stderr: expect.stringContaining(text) });
});

test.each([
  ["the string code", "SOLD_OUT"],
  ["the numeric code", "14"],
])("`call --service` prints the code of an error that the method throws: %s", async (_, code) => {
  for (const flags of [[], ["--json"]])
    expect(await run("call", "pricing", "refuse", code, "--service", ...flags)).toStrictEqual({
      code: 1,
      stdout: "",
      stderr: `rollcall: The call to pricing.refuse() failed: refused (code: ${code}) (outcome: unknown)\n`,
    });
});

test.each(["call", "send"])(
  "the CLI suggests --service when an unknown recipient is a service's name: `rollcall %s`",
  async (command) => {
    expect(await run(command, "pricing", "echo")).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('"pricing". A service has this name. To reach it, add --service.'),
    });
    expect(await run(command, "lost", "echo")).toMatchObject({
      code: 3,
      stderr: expect.not.stringContaining("--service"),
    });
  },
);

test("`send --service` exits once the method has started, and does not abort it", async () => {
  expect(await run("send", "pricing", "work", "--service")).toStrictEqual({
    code: 0,
    stdout: "",
    stderr: "",
  });
  await eventually(() => shop.node.nodes().length === 1);
  expect(jobs.map(({ aborted }) => aborted)).toEqual([false]);
});

test("the `services` command lists service instances, and each method's kind and call count", async () => {
  shop.node.serve(defineService("two\nlines", {}));
  const { code, stdout } = await run("services");
  expect(code).toBe(0);
  expect(stdout).toMatch(/^SERVICE +NODE +CONCURRENCY\npricing +web-1 +8\ntwo\\u000alines +web-1 +1000\n\n/);
  expect(stdout).toMatch(/\nSERVICE +METHOD +KIND +INSTANCES +CALLS +ERRORS +MEAN +P99\n/);
  expect(stdout).toMatch(/\npricing +echo +read +1 +3 +0 +[\d.]+ ms +<= [\d.]+ ms\n/);
  expect(stdout).toMatch(/\npricing +fail +call +1 +1 +1 /);
  expect(stdout).toMatch(/\npricing +history +stream +1 +0 +0 +- +-\n/);
  expect(JSON.parse((await run("services", "pricing", "--json")).stdout)).toMatchObject([
    { service: "pricing", running: 1, instances: [{ node: shop.node.id, concurrency: 8 }] },
  ]);
  expect(await run("services", "lost")).toMatchObject({ code: 3, stderr: 'No node serves "lost".\n' });
});

test("`call` and `send` pass meta to a service, from the message or from --meta", async () => {
  const seen: unknown[] = [];
  const Audit = defineService("audit", { calls: { note: ({ meta }) => seen.push(meta) } });
  await using _ = shop.node.serve(Audit);
  await run("call", "audit", '{"call":"note","meta":{"user":1}}', "--service");
  await run("call", "audit", '{"call":"note"}', "--service", "--meta", '{"user":2}');
  await run("send", "audit", "note", "--service", "--meta", '{"user":3}');
  expect(seen).toEqual([{ user: 1 }, { user: 2 }, { user: 3 }]);
});

test("`call` prints a defined error's code and data", async () => {
  const SoldOut = defineError<{ left: bigint }>("SOLD_OUT");
  const take = () => Promise.reject(new SoldOut({ left: 3n }));
  await using _ = shop.node.serve(defineService("stock", { calls: { take } }));
  expect(await run("call", "stock", "take", "--service")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('(code: SOLD_OUT) (data: {"left":"3"}) (outcome: unknown)'),
  });
});

test("`services` marks an instance that is not ready, and lists its service once", async () => {
  await using _ = shop.node.serve(Pricing, { concurrency: 2, ready: () => false });
  expect((await run("services")).stdout.match(/^pricing +web-1.*/gm)).toEqual([
    expect.stringMatching(/ 8$/),
    expect.stringMatching(/ 2 +not ready$/),
  ]);
});
