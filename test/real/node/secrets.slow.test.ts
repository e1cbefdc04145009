import dns from "node:dns";
import { syncBuiltinESMExports } from "node:module";
import { createSecureContext } from "node:tls";
import { inspect } from "node:util";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { stdSerializers } from "pino";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { validate } from "../../../src/addons/channels/schema.ts";
import { parseServiceOptions } from "../../../src/addons/http/options.ts";
import { toJson } from "../../../src/addons/web/plain-json.ts";
import { createChannels } from "../../../src/channels.ts";
import { readEnvironment } from "../../../src/cli/environment.ts";
import { readGreeting } from "../../../src/clients/nats/greeting.ts";
import { checkNatsOptions } from "../../../src/clients/nats/options.ts";
import { explainTls, tlsOptionsFor } from "../../../src/clients/nats/tls.ts";
import * as rollcall from "../../../src/index.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";
import { redact } from "../../../src/kernel/errors/redact.ts";
import { readJson } from "../../../src/kernel/text/json.ts";
import { realClock } from "../../../src/kernel/time/real-clock.ts";
import { readIssue } from "../../../src/kernel/validation/schema.ts";
import { parseOptions } from "../../../src/node/options.ts";
import { openTelemetry } from "../../../src/otel.ts";
import { postgresObjects } from "../../../src/postgres.ts";
import { redisLeases, redisObjects } from "../../../src/redis.ts";
import { s3Objects } from "../../../src/s3.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { eventually } from "../../support/eventually.ts";
import { type Served, ServiceFixture } from "../../support/http/service-fixture.ts";
import { freePort } from "../../support/network/free-port.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";

const SECRET = "Xq7swordfish9Z";
const PIN = 4_929_173_650;
const LEAK = /swordfish|4929173650/i;

const TEXTS = [
  SECRET,
  ` ${SECRET}\n`,
  `"${SECRET}"\\`,
  `${SECRET}\ud800`,
  SECRET.repeat(100),
  `127.0.0.1:1,password=${SECRET},ssl=True`,
  `host=127.0.0.1 password=${SECRET}`,
  `nats://shop:${SECRET}:127.0.0.1:1`,
  `redis://:${SECRET}127.0.0.1:1`,
  `redis://127.0.0.1:1?password=${SECRET}`,
  `redis://shop:1?${SECRET}`,
  `amqp://shop:a ${SECRET}@127.0.0.1:1`,
  `-----BEGIN USER NKEY SEED-----\n${SECRET}\n------END USER NKEY SEED------`,
  `{"password":${SECRET}}`,
];
const VALUES = [
  ...TEXTS,
  [SECRET],
  { password: SECRET },
  { nested: [{ password: SECRET }] },
  new Map([["password", SECRET]]),
  Object(SECRET) as unknown,
  new URL(`redis://:${SECRET}@127.0.0.1:1`),
  new (class Login {
    password = SECRET;
  })(),
];

/** A schema that rejects everything. Like Valibot, it includes the transformed value in its message. */
const echoing: rollcall.StandardSchema = {
  "~standard": {
    version: 1,
    vendor: "test",
    validate(value) {
      const input = typeof value === "string" ? value.replace("Xq7", "").toUpperCase() : value;
      const issue = { input, message: `Expected an email but received ${JSON.stringify(input)}` };
      return { issues: [issue] };
    },
  },
};

const Account = rollcall.defineObject("account", {
  state: () => ({}),
  calls: {
    zod: rollcall.checked(z.object({ password: z.boolean() }) as rollcall.StandardSchema, () => 1),
    echoing: rollcall.checked(echoing, () => 1),
    record: rollcall.checked(z.record(z.string(), z.object({ expires: z.number() })), () => 1),
    reversing: rollcall.checked(
      z
        .string()
        .transform((text) => [...text].reverse().join(""))
        .refine(() => false, { error: ({ input }) => `${input} is too weak` }),
      () => 1,
    ),
  },
});

const exporter = new InMemorySpanExporter();
const lines: unknown[] = [];
const log = (...line: readonly unknown[]) => void lines.push(line);
let fixture: ServiceFixture;
let served: Served;

beforeAll(async () => {
  fixture = await ServiceFixture.start();
  const tracerProvider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
  const logger = { debug: log, info: log, warn: log, error: log };
  served = await fixture.serve({ logger }, { logger, telemetry: openTelemetry({ tracerProvider }) });
  served.node.host(Account);
});

afterAll(async () => {
  await fixture[Symbol.asyncDispose]();
});

/** Returns all console, log and trace output since the last call, plus every printed form of this error. */
function printed(error: unknown): string {
  const spans = exporter
    .getFinishedSpans()
    .map(({ attributes, events, status }) => [attributes, events, status]);
  exporter.reset();
  const parts = [error, stdSerializers.err(error as Error), lines.splice(0), spans];
  return inspect(parts, { depth: 12, showHidden: true, maxStringLength: null });
}

type Place = readonly [name: string, use: (value: never) => unknown];

async function expectNoLeak(use: Place[1], values: readonly unknown[]): Promise<void> {
  let refusals = 0;
  for (const value of values) {
    try {
      await use(value as never);
      printed(undefined);
    } catch (error) {
      refusals += 1;
      expect(printed(error)).not.toMatch(LEAK);
    }
  }
  expect(refusals).toBeGreaterThan(0);
}

function optionsOf(owner: string, create: (options: never) => unknown, options: string): readonly Place[] {
  return [
    [owner, create],
    ...`misspelled ${options}`
      .split(" ")
      .map((option): Place => [`${owner}.${option}`, (value) => create({ [option]: value } as never)]),
  ];
}

const NATS_OPTIONS =
  "servers credentials credentialsFile nkeySeed token user pass tls inboxPrefix dialTimeoutMs";
const REDIS = "redis://127.0.0.1:1";
const channels = (options: never) => createChannels(served.node, options).close();
const merged = (base: object, create: (options: never) => unknown) => (options: unknown) =>
  create((typeof options === "object" ? { ...base, ...options } : options) as never);

test.each<Place>([
  ...optionsOf("natsBus", rollcall.natsBus, `${NATS_OPTIONS} connection authenticator advisories`),
  ...optionsOf("embeddedBus", rollcall.embeddedBus, "port key"),
  ...optionsOf("jetstreamLeases", jetstreamLeases, `${NATS_OPTIONS} bucket replicas ttlMs`),
  ...optionsOf("redisLeases", (options) => redisLeases(REDIS, options), "tls namespace ttlMs"),
  ...optionsOf(
    "redisObjects",
    (options) => redisObjects(REDIS, options),
    "tls namespace replicas mayLoseStates",
  ),
  ...optionsOf(
    "s3Objects",
    merged({ client: { send() {} }, bucket: "b" }, s3Objects),
    "client bucket prefix",
  ),
  ...optionsOf("startNode", merged({ cluster: "c" }, parseOptions), "name bus leases secret limits logger"),
  ...optionsOf("startService", parseServiceOptions, "port tokens origins probes limits"),
  ...optionsOf("createChannels", merged({ connect() {} }, channels), "connect store origins limits logger"),
  ["redisLeases.servers", (value) => redisLeases(value)],
  ["redisLeases.servers[1]", (value) => redisLeases([REDIS, value, "redis://127.0.0.1:2", ""])],
  ["redisObjects.server", (value) => redisObjects(value)],
  ["postgresObjects.pool", (value) => postgresObjects(value)],
  ["startService.host", (host) => parseServiceOptions({ host })],
  ["a token's scope", (scope) => parseServiceOptions({ tokens: [{ scope, token: "read" }] })],
  ["tls.keyFile", (keyFile) => tlsOptionsFor({ keyFile }, ["localhost"])],
  ["natsBus.tls.keyFile", (keyFile) => rollcall.natsBus({ tls: { keyFile } })],
  ["host.store", (store) => served.node.host(rollcall.defineObject("t", Account.definition), { store })],
  ["the address of a call", (to) => served.node.call(to, 1)],
])("the error for an invalid configuration value (%s) does not reveal a secret", (_, use) =>
  expectNoLeak(use, VALUES),
);

test.each([
  ..."NATS_URL NATS_CREDS NATS_NKEY NATS_PASSWORD NATS_CA NATS_CERT NATS_KEY REDIS_URLS".split(" "),
  ..."SECRET BUS_PORT NODE PROBE_PORT LEASES LEASE_TTL_MS LEASE_NAMESPACE"
    .split(" ")
    .map((name) => `ROLLCALL_${name}`),
])("the error for an invalid environment variable %s does not reveal a secret", (name) =>
  expectNoLeak((value) => {
    const variables = { NATS_URL: "127.0.0.1:1", [name]: value };
    readEnvironment(variables);
    rollcall.optionsFromEnvironment(variables);
    rollcall.busFromEnvironment(variables);
  }, TEXTS),
);

const account = () => served.node.object(Account, "a");

test.each<Place>([
  ["a call checked by zod", (password) => account().zod({ password })],
  ["a call checked by a schema that repeats its input", (value) => account().echoing(value)],
  ["a message to an object", (message) => served.node.call({ object: "account", key: "a" }, message)],
  [
    "a value that cannot be encoded",
    (name) =>
      served.node.call(
        served.node.spawn(() => 1),
        { name },
      ),
  ],
  [
    "a state's schema",
    async (state) => {
      const Stored = rollcall.defineObject("stored", {
        state: () => state,
        schema: echoing,
        calls: { get: () => 1 },
      } as never);
      const host = served.node.host(Stored);
      await served.node.call({ object: "stored", key: "a" }, { call: "get" }).finally(() => host.close());
    },
  ],
  [
    "a topic's schema",
    (value) => rollcall.createPubSub(served.node, { messages: echoing }).broadcast("t", value),
  ],
  ["a channel's schema", async (value) => Promise.reject(await validate(echoing, value, "payload"))],
])("the validation error for %s does not reveal the rejected data", (_, use) =>
  expectNoLeak(use, [
    ...VALUES.filter((value) => !/Login|URL/.test(inspect(value))),
    PIN,
    { password: SECRET, check: () => SECRET },
  ]),
);

const importLine = (line: string) => served.node.states("account").import(line);
const KEYS = [SECRET, `${PIN}`, "swordfish@example.com", `a:${SECRET}.b`, "swordfish".repeat(3)];

test.each<Place>([
  ["a call checked by a schema", (record) => account().record(record)],
  [
    "arguments that cannot be encoded",
    (record) => account().echoing({ [Object.keys(record)[0] ?? ""]: { expires: Symbol() } }),
  ],
  [
    "a state's schema",
    async (state) => {
      const schema = z.record(z.string(), z.object({ expires: z.number() }));
      const set = (self: { state: object }) => void Object.assign(self.state, state);
      const definition = { state: () => ({}), schema, calls: { set } };
      const host = served.node.host(rollcall.defineObject("keyed", definition as never));
      await served.node.call({ object: "keyed", key: "a" }, { call: "set" }).finally(() => host.close());
    },
  ],
  [
    "a topic's schema",
    (record) => {
      const messages = z.record(z.string(), z.object({ expires: z.number() }));
      return rollcall.createPubSub(served.node, { messages }).broadcast("t", record);
    },
  ],
  ["a value sent to browsers as JSON", (record) => toJson(record, "payload")],
])("the validation error for %s hides map keys that may be user data", async (_, use) => {
  for (const key of KEYS) {
    const refuse = async () => use({ [key]: { expires: new Date(0) } } as never);
    const error = (await refuse().catch((thrown: unknown) => thrown)) as Error;
    expect(error.message).toContain("(hidden).expires");
    expect(printed(JSON.stringify(error) + error.stack)).not.toMatch(LEAK);
  }
});

test.each<Place>([
  ["a repeated key in JSON input", (key) => readJson(`{"${key}":1,"${key}":2}`)],
  ["a JSON number that JavaScript cannot represent", (key) => readJson(`{"${key}":1e999}`)],
  ["a repeated key in a state import", (key) => importLine(`{"key":"a","state":{"${key}":1,"${key}":2}}`)],
  [
    "an invalid type tag in a state import",
    (key) => importLine(`{"key":"a","state":{"${key}":{"$date":1}}}`),
  ],
  ["an unknown field in a state import", (key) => importLine(`{"${key}":1}`)],
  [
    "a key that a schema does not allow",
    (key) =>
      rollcall
        .createPubSub(served.node, { messages: z.strictObject({}) })
        .broadcast("t", { [key]: 1 } as never),
  ],
])("the error for %s hides map keys that may be user data", async (_, use) => {
  await expectNoLeak(use, KEYS);
  await expect(async () => use("createdAt" as never)).rejects.toThrow("createdAt");
});

test("a validation error hides a secret key in its message, but keeps it in its path property", () => {
  const value = { lineItems: [{ user_id: { address2: { [SECRET]: Number.NaN } } }] };
  const place = "payload.lineItems[0].user_id.address2";
  const message = expect.stringContaining(`${place}.(hidden) is NaN`);
  expect(() => toJson(value, "payload")).toThrow(
    expect.objectContaining({ path: `${place}.${SECRET}`, message }),
  );
});

test.each([
  ["BAD_LOGIN", { code: "BAD_LOGIN", input: { password: SECRET } }],
  ["No entry.", { message: "No entry.", password: SECRET }],
  ["an object", { message: { password: SECRET } }],
  ["an array of 1 item", [SECRET]],
  ["an instance of Login", VALUES.at(-1)],
])(
  "a trace span records a thrown object only as the summary '%s', without its other fields",
  async (text, thrown) => {
    const callee = served.node.spawn(() => Promise.reject(thrown));
    exporter.reset();
    await expect(served.node.call(callee, 1)).rejects.toThrow(text);
    await vi.waitFor(() => expect(exporter.getFinishedSpans()).toHaveLength(2));
    lines.length = 0;
    for (const span of exporter.getFinishedSpans()) expect(span.status.message).toContain(text);
    expect(printed(undefined)).not.toMatch(LEAK);
  },
);

test("the HTTP service does not echo a rejected request body", async () => {
  const start = '{"to":{"object":"account","key":"a"},"message":';
  const echo = `{"call":"echoing","args":["${SECRET}"]}`;
  for (const message of ["swordfish", `${PIN}${PIN}1`, `"${SECRET}"`, echo]) {
    const headers = { "content-type": "application/json" };
    const answer = await fetch(`${served.service.url}/v1/call`, {
      method: "POST",
      headers,
      body: `${start}${message}}`,
    });
    expect(answer.ok).toBe(false);
    expect(printed(await answer.text())).not.toMatch(LEAK);
  }
});

test.each([
  ["an unknown flag", "nodes", `--password=${SECRET}`],
  ["an unknown short flag", "nodes", `-p${SECRET}`],
  ["a URL given as the command", `nats://shop:${SECRET}@127.0.0.1:1`],
  ["a malformed NATS URL", "nodes", "--nats", `nats://shop:${SECRET}:127.0.0.1:1`],
  ["an argument that is not UTF-8", "nodes", `${SECRET}\ufffd`],
  ["an invalid number", "call", "x", "1", "--timeout-ms", `password=${SECRET}`],
  ["an unknown shell name", "completion", `password=${SECRET}`],
  ["invalid JSON", "join", "group", "--meta", '{"a":swordfish}'],
])("a command line error does not reveal a secret in %s", async (_, ...words) => {
  const { code, stderr, stdout } = await rollcallInProcess(words, {
    ROLLCALL_BUS_PORT: String(await freePort()),
  });
  expect(code).toBe(2);
  expect(stderr + stdout).not.toMatch(LEAK);
  expect(stderr).not.toBe("");
});

const OBJECT = { type: "t", key: "k", shard: 0 };
const startWith = (url: string) =>
  rollcall.startNode({
    ...rollcall.optionsFromEnvironment({ NATS_URL: url }),
    cluster: "c",
    logger: { debug: log, info: log, warn: log, error: log },
  });

test("unusual host names in server URLs are accepted and kept distinct", () => {
  const hosts = ["nats-10.0.0.1", "nats-10.0.0.2", "nats.1.2.3"];
  expect(checkNatsOptions({ servers: hosts }).servers.map(({ host }) => host)).toEqual(hosts);
  expect(redisLeases(hosts).servers).toHaveLength(3);
  expect(readEnvironment({ REDIS_URLS: hosts.join() }).redis).toHaveLength(3);
  expect(readEnvironment({ NATS_URL: "nats://a,token@b" }).nats).toEqual(["nats://a", "token@b"]);
  expect(parseServiceOptions({ probes: { host: "fe80::1%br_0", port: 0 } }).probes?.host).toBe(
    "fe80::1%br_0",
  );
});

test.each<Place>([
  ["a NATS URL that lacks its @", (host) => startWith(`nats://${host}127.0.0.1:1`)],
  ["a NATS URL whose token contains a comma", (host) => startWith(`nats://${host},x@127.0.0.1:1`)],
  [
    "a Redis URL that lacks its @",
    (host) => redisObjects(`redis://${host}127.0.0.1:1`).claim(OBJECT, undefined),
  ],
  ["a token given as the NATS URL", (host) => startWith(host)],
  ["a password given as the Redis URL", (host) => redisObjects(host).claim(OBJECT, undefined)],
  [
    "a host probed for a NATS greeting",
    async (host) => {
      const { signal } = new AbortController();
      throw await readGreeting({ host, port: 1, timeoutMs: 5_000, clock: realClock, signal });
    },
  ],
])("a DNS error hides a host name that may be a secret: %s", async (_, use) => {
  const failure = (hostname: string) =>
    Object.assign(new Error(`getaddrinfo ENOTFOUND ${hostname}`), {
      code: "ENOTFOUND",
      syscall: "getaddrinfo",
      hostname,
    });
  using _promised = vi
    .spyOn(dns.promises, "lookup")
    .mockImplementation((host) => Promise.reject(failure(host)));
  using _called = vi
    .spyOn(dns, "lookup")
    .mockImplementation(((host: string, _: unknown, done: (error: Error) => void) =>
      process.nextTick(done, failure(host))) as never);
  syncBuiltinESMExports();
  onTestFinished(syncBuiltinESMExports);
  const error = await Promise.resolve(use(SECRET as never)).catch((thrown: unknown) => thrown);
  const text = printed(error);
  expect(text).toContain("ENOTFOUND");
  expect(text).not.toMatch(LEAK);
});

test("an S3 bucket name that looks like a URL with credentials is used, but hidden in errors", async () => {
  const bucket = `shop:${SECRET}@states`;
  const send = ({ input }: { input: { Bucket: string } }) => Promise.reject(new Error(`No ${input.Bucket}`));
  const store = s3Objects({ client: { send } as never, bucket });
  const text = printed(await store.claim(OBJECT, undefined).catch((thrown: unknown) => thrown));
  expect(text).toContain("The S3 bucket (hidden) could not be used: No (hidden).");
  expect(text).not.toMatch(LEAK);
});

test("errors do not quote a Redis reply that contains the password", async () => {
  await using redis = await RedisServer.start({ config: 'rename-command AUTH ""' });
  const store = redisObjects(`redis://:${SECRET}@127.0.0.1:${redis.port}`);
  const error = await store
    .claim({ type: "t", key: "k", shard: 0 }, undefined)
    .catch((thrown: unknown) => thrown);
  expect(printed(error)).toContain("unknown command");
  expect(printed(error)).not.toMatch(LEAK);
});

test("the error for a TLS passphrase of the wrong type does not reveal it", async () => {
  const tls = { key: "key", passphrase: PIN as never };
  const store = redisObjects("rediss://127.0.0.1:1", { tls });
  await expectNoLeak(() => store.claim({ type: "t", key: "k", shard: 0 }, undefined), [tls]);
  await expectNoLeak(() => {
    try {
      createSecureContext(tls);
    } catch (error) {
      throw explainTls(error);
    }
  }, [tls]);
});

test("errors with secrets removed still say where and why the input was rejected", async () => {
  expect(() => readEnvironment({ ROLLCALL_LEASE_TTL_MS: "10s" })).toThrow('ROLLCALL_LEASE_TTL_MS is "10s".');
  expect(() => rollcall.natsBus({ credentialsFile: "/no/app.creds" })).toThrow('is "/no/app.creds".');
  expect(() => rollcall.natsBus({ token: PIN as never })).toThrow("natsBus.token is a number. It must be");
  await expect(account().zod({ password: SECRET })).rejects.toThrow(
    /input\.password is a string of 14 characters\. .* expected boolean, received string/,
  );
  const error = new rollcall.InvalidArgumentError("input", SECRET, "shorter");
  expect(error.value).toBe(SECRET);
});

test.each([
  ["expected >=100 but received 100", 100, "expected >=100 but received (hidden)"],
  ['received "int" in a printer', "int", 'received "(hidden)" in a printer'],
  ['must be an email (was "abcdefghijk...")', "abcdefghijklmnop", 'must be an email (was "(hidden)...")'],
  ["must be positive, not 0", 0, "must be positive, not 0"],
  ["hunter2-x is too weak", { password: "hunter2-x" }, "(hidden) is too weak"],
])(
  "redacting the validation message '%s' for the rejected input %j gives '%s'",
  (message, value, expected) => {
    expect(redact(message, value)).toBe(expected);
  },
);

test.each([
  ["Your password must have 12 characters", "password"],
  ['expected one of "admin"|"user"', "Admin"],
  ['expected one of "in-progress"|"done"', "in-prog"],
  ["Quantity must be at least 1", "Quantity surveying"],
  ["must be below 1000", 1000],
  ["must end with @example.com", "example.com"],
])('a harmless validation message is not redacted: "%s" (input "%s")', (message, input) => {
  expect(readIssue({ message }, input).expected).toBe(message);
});

test.each(["received", "actual"])(
  "parts of the rejected input are removed from the %s field of a schema validation error",
  (field) => {
    const piece = `Unexpected token 's', ..."pw":swordfish"... is not valid JSON`;
    const issue = { message: `Invalid JSON (${piece})`, [field]: piece };
    expect(readIssue(issue, `{"pw":swordfish}`).expected).toBe("Invalid JSON ((hidden))");
  },
);

test("a channel client receives the schema's unredacted error message", async () => {
  expect(await validate(echoing, "ann@", "input")).toMatchObject({
    error: { message: 'input is invalid: Expected an email but received "ANN@"' },
  });
});

test("trace spans record the path of a rejected value, but not the schema's message", async () => {
  exporter.reset();
  await expect(account().reversing([...SECRET].reverse().join(""))).rejects.toThrow("is too weak");
  await eventually(() => exporter.getFinishedSpans().filter(({ status }) => status.message).length === 2);
  const spans = inspect(
    exporter.getFinishedSpans().map(({ events, status }) => [events, status]),
    { depth: 6 },
  );
  expect(spans).toContain("input is a string of 14 characters");
  expect(spans).not.toMatch(/swordfish|too weak/);
});
