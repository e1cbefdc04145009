import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { createServer } from "node:tls";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { readEnvironment } from "../../../src/cli/environment.ts";
import { openLeases } from "../../../src/cli/leases.ts";
import { busFromEnvironment, optionsFromEnvironment, startNode } from "../../../src/index.ts";
import { rollcall, type Variables } from "../../support/cli/command.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { makeCertificates } from "../../support/servers/certificates.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const directory = mkdtempSync(join(tmpdir(), "rollcall-certificates-"));
const { ca, cert, key } = makeCertificates(directory);
const other = makeCertificates(mkdtempSync(join(directory, "other-")));
const FILES = { NATS_CERT: cert, NATS_KEY: key, NATS_CA: ca };
const TLS = `cert_file: "${cert}", key_file: "${key}", timeout: 30`;

let offersTls: NatsServer;
beforeAll(async () => {
  offersTls = await NatsServer.start({ jetstream: true, config: `tls { ${TLS} }\nallow_non_tls: true` });
});
afterAll(async () => {
  await offersTls[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true });
});

async function connectBus(variables: Variables): Promise<void> {
  await (await BusPeer.connect(busFromEnvironment(variables), "a")).connection.close();
}

async function expectBusLeasesAndDoctor(given: Variables): Promise<void> {
  await connectBus(given);
  const variables = { ...given, ROLLCALL_LEASES: "jetstream" };
  const leases = await openLeases(readEnvironment(variables), true);
  await using node = await startNode({
    ...optionsFromEnvironment({ ...given, LOG_LEVEL: "error" }),
    leases,
    failureDetection: { discoveryMs: 0 },
  });
  await eventually(() => node.stats().leases.reached === 1);
  expect(await rollcallInProcess(["doctor", "--json"], variables)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("JetStream is enabled for this account, and the stream"),
  });
}

test("the bus, leases and doctor present the client certificate", async () => {
  const config = `tls { ${TLS}, ca_file: "${ca}", verify: true }`;
  await using server = await NatsServer.start({ jetstream: true, config });
  await expectBusLeasesAndDoctor({ NATS_URL: server.url, ...FILES });
  await expect(connectBus({ NATS_URL: server.url })).rejects.toThrow("NATS_CA");
});

test("the bus, leases and doctor can start with the TLS handshake", async () => {
  // A proxy does the handshake, because NATS 2.9 has no `handshake_first`.
  const pems = { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
  const proxy = createServer({ ...pems, requestCert: true }, (socket) => {
    pipeline(socket, connect(offersTls.port, "127.0.0.1"), socket, () => undefined);
  });
  onTestFinished(() => void proxy.close());
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const NATS_URL = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  await expectBusLeasesAndDoctor({ NATS_URL, ...FILES, ROLLCALL_NATS_TLS_FIRST: "true" });
  expect(() => busFromEnvironment({ NATS_URL, ROLLCALL_NATS_TLS_FIRST: "maybe" })).toThrow("true or false");
});

test.each(Object.entries({ NATS_CA: { NATS_CA: ca }, NATS_CERT: { NATS_CERT: cert, NATS_KEY: key } }))(
  "%s requires TLS",
  async (_, files) => {
    await using server = await NatsServer.start();
    await expect(connectBus({ NATS_URL: server.url, ...files })).rejects.toThrow("does not offer TLS");
  },
);

test.each(Object.keys(FILES))("an unusable %s fails the start", (variable) => {
  for (const path of [join(directory, "missing"), directory, "/dev/null", import.meta.filename]) {
    const variables = { NATS_URL: offersTls.url, ...FILES, [variable]: path };
    expect(() => busFromEnvironment(variables)).toThrow(`Cannot use ${variable} (`);
  }
});

test.each([
  ["is not set", ""],
  ["belongs to another certificate", other.key],
  ["is given instead of its path", readFileSync(key, "utf8")],
])("a key that %s fails the start", (_, NATS_KEY) => {
  expect(() => busFromEnvironment({ NATS_URL: offersTls.url, ...FILES, NATS_KEY })).toThrow(
    /^Cannot use NATS_KEY \(\w+\)\. It must be the path of [\w -]+\.$/,
  );
});

test.each([
  ["NODE_EXTRA_CA_CERTS", { NODE_EXTRA_CA_CERTS: ca }],
  ["OpenSSL", { NODE_OPTIONS: "--use-openssl-ca", SSL_CERT_FILE: ca }],
])("NATS_CA adds to the authorities of %s", async (_, trusted) => {
  const variables = { NATS_URL: offersTls.url, NATS_CA: other.ca };
  await expect(connectBus(variables)).rejects.toThrow("not trusted");
  expect(await rollcall(["names"], { ...variables, ...trusted })).toMatchObject({ code: 0 });
});
