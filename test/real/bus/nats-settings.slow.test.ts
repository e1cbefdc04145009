import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ServerList } from "../../../src/bus/nats/server-list.ts";
import { checkJetstream } from "../../../src/cli/doctor/nats.ts";
import { readEnvironment } from "../../../src/cli/environment.ts";
import { checkNatsOptions } from "../../../src/clients/nats/options.ts";
import { type NatsBusOptions, natsBus, startNode } from "../../../src/index.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";
import { makeCertificates } from "../../support/servers/certificates.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { firstResponse } from "../../support/servers/server-process.ts";

type Certificate = ReturnType<typeof makeCertificates>;

let directory: string;
let forAddress: Certificate;
let forName: Certificate;
/** The bus for the nodes whose leases are under test. */
let plain: NatsServer;
let buckets = 0;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "rollcall-certificates-"));
  forAddress = makeCertificates(directory, "address", "IP:127.0.0.1");
  forName = makeCertificates(directory, "name", "DNS:localhost");
  plain = await NatsServer.start();
});

afterAll(async () => {
  await plain[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true });
});

function tlsConfig({ cert, key }: Certificate, more = ""): string {
  return `tls { cert_file: "${cert}", key_file: "${key}", timeout: 30, ${more} }`;
}

/** "connected", or the message of the error. */
async function tryBus(options: NatsBusOptions): Promise<string> {
  try {
    await (await BusPeer.connect(natsBus(options), "a")).connection.close();
    return "connected";
  } catch (error) {
    return (error as Error).message;
  }
}

function startWithLeases(options: NatsBusOptions & { bucket?: string }, warnings: string[] = []) {
  const warn = (details: object): void => void warnings.push(JSON.stringify(details));
  buckets += 1;
  return startNode({
    cluster: `settings-${buckets}`,
    bus: natsBus({ servers: plain.url }),
    leases: jetstreamLeases({ bucket: `b${buckets}`, ...options, ttlMs: 1_000 }),
    failureDetection: { discoveryMs: 0 },
    logger: { debug() {}, info() {}, warn, error: warn },
  });
}

/** "connected" once the lease log is open, or the warning that says why it is not. */
async function tryLeases(options: NatsBusOptions): Promise<string> {
  const warnings: string[] = [];
  await using node = await startWithLeases(options, warnings);
  const failure = () => warnings.find((warning) => warning.includes("Cannot use the lease log"));
  await eventually(() => failure() !== undefined || node.stats().leases.reached === 1);
  return failure() ?? "connected";
}

async function expectBoth(options: NatsBusOptions, expected: RegExp = /^connected$/): Promise<void> {
  const [bus, leases] = await Promise.all([tryBus(options), tryLeases(options)]);
  expect({ bus, leases }).toEqual({
    bus: expect.stringMatching(expected),
    leases: expect.stringMatching(expected),
  });
  expect(bus).not.toContain("is listening");
}

describe.concurrent("the bus and JetStream leases handle connection settings alike", () => {
  test("all of the library's NATS clients use the credentials in each server's URL", async () => {
    const start = (user: string) =>
      NatsServer.start({
        jetstream: true,
        config: `authorization { user: ${user}, password: ${user}-pass }`,
      });
    await using refusing = await start("other");
    await using alsoRefusing = await start("another");
    await using last = await start("last");
    const servers = [
      `nats://first:first-pass@127.0.0.1:${await freePort()}`,
      `nats://other:wrong@127.0.0.1:${refusing.port}`,
      `nats://another:wrong@127.0.0.1:${alsoRefusing.port}`,
      `nats://last:last-pass@127.0.0.1:${last.port}`,
    ];
    expect(await tryBus({ servers })).toBe("connected");
    // A single server gets a new stream only while all listed servers answer.
    await using creator = await startWithLeases({ servers: servers.slice(-1), bucket: "logins" });
    await eventually(() => creator.stats().leases.reached === 1);
    await using node = await startWithLeases({ servers, bucket: "logins" });
    await eventually(() => node.stats().leases.reached === 1);
    const lease = await node.strictNames.register("billing", node.spawn(), { wait: true, timeoutMs: 60_000 });
    expect(lease.token).toBeGreaterThan(0n);
    const { findings } = await checkJetstream(
      readEnvironment({ NATS_URL: servers.join(","), ROLLCALL_LEASE_NAMESPACE: "logins" }),
    );
    expect(findings[0]).toMatchObject({ level: "ok", what: expect.stringContaining("JetStream is enabled") });
  });

  test("a NATS certificate is checked against the IP address or name in the URL", async () => {
    await using server = await NatsServer.start({ jetstream: true, config: tlsConfig(forAddress) });
    const servers = server.url;
    const tls = { caFile: forAddress.ca };
    await Promise.all([
      expectBoth({ servers, tls }),
      expectBoth(
        { servers: `tls://localhost:${server.port}`, tls },
        /certificate is for another name.*localhost/,
      ),
      expectBoth({ servers }, /certificate is not trusted.*tls\.caFile/),
      expectBoth({ servers, tls: false }, /the server requires TLS/),
      expectBoth({ servers: plain.url, tls }, /does not offer TLS/),
    ]);
  });

  test("an unreadable TLS file fails the start", () => {
    for (const create of [natsBus, jetstreamLeases])
      for (const option of ["caFile", "certFile", "keyFile"])
        expect(() => create({ tls: { [option]: join(directory, "gone.pem") } })).toThrow(
          new RegExp(`cannot read tls\\.${option}.*gone`),
        );
  });

  test("optional TLS on a NATS server is used unless the user disables it", async () => {
    const config = `${tlsConfig(forAddress)}\nallow_non_tls: true`;
    await using server = await NatsServer.start({ jetstream: true, config });
    const servers = server.url;
    await Promise.all([
      expectBoth({ servers }, /certificate is not trusted/),
      expectBoth({ servers, tls: false }),
      expectBoth({ servers, tls: null }),
    ]);
    expect(() => natsBus({ servers: "tls://a", tls: false })).toThrow(/tls is false, but the URL of a:4222/);
  });

  test("NATS TLS certificate files load with a byte order mark and CRLF", async () => {
    const config = tlsConfig(forAddress, `ca_file: "${forAddress.ca}", verify: true`);
    await using server = await NatsServer.start({ jetstream: true, config });
    const servers = server.url;
    const resave = (file: string): string => {
      const text = readFileSync(file, "utf8").replaceAll("\n", "\r\n");
      writeFileSync(`${file}.edited`, `\ufeff${text}`);
      return `${file}.edited`;
    };
    const tls = { caFile: resave(forName.ca), certFile: resave(forName.cert), keyFile: resave(forName.key) };
    await Promise.all([
      expectBoth({ servers, tls }),
      expectBoth({ servers, tls: { caFile: tls.caFile } }, /requires a valid client certificate/),
      expectBoth({ servers, tls: { ...tls, keyFile: forAddress.key } }, /cannot load the client certificate/),
    ]);
  });

  test("NATS subjects and logins are sent as UTF-8", async () => {
    const permissions = 'permissions: { subscribe: { allow: ["_INBOX_büro.>", "ворота.*"] } }';
    const config = `authorization { users: [{ user: "zoë", password: "pâté", ${permissions} }] }`;
    await using server = await NatsServer.start({ jetstream: true, config });
    const options = { servers: server.url, user: "zoë", pass: "pâté", inboxPrefix: "_INBOX_büro" };
    await expectBoth(options);
    const [a, b] = [
      await BusPeer.connect(natsBus(options), "a"),
      await BusPeer.connect(natsBus(options), "b"),
    ];
    await a.listen("ворота.*");
    b.publish("ворота.à", "hello");
    b.connection.probe("nobody.é");
    await eventually(() => a.messages.length > 0 && b.noResponders.length > 0);
    await Promise.all([a.connection.close(), b.connection.close()]);
    expect([a.messages[0]?.subject, b.noResponders, a.warnings]).toEqual(["ворота.à", ["nobody.é"], []]);
  });
});

describe.concurrent("a NATS server discovered through the cluster", () => {
  /** Connects to one of two servers and kills it. Resolves with the warnings once the other is reached or refused. */
  async function failOver(host: string, own: Certificate, advertised: string, other: Certificate) {
    const [route, port] = [await freePort(), await freePort()];
    await using first = await NatsServer.start({
      config: `${tlsConfig(own)}\ncluster { name: c, listen: "127.0.0.1:${route}" }`,
    });
    await using _second = await NatsServer.start({
      port,
      config: `${tlsConfig(other)}\nclient_advertise: "${advertised}:${port}"
        cluster { name: c, listen: "127.0.0.1:${await freePort()}", routes: ["nats://127.0.0.1:${route}"] }`,
    });
    await eventually(
      async () => (await firstResponse(first.port))?.includes(`${advertised}:${port}`) === true,
    );
    const bus = natsBus({ servers: `${host}:${first.port}`, tls: { caFile: own.ca } });
    const peer = await BusPeer.connect(bus, "a");
    await first.kill();
    await eventually(() => peer.connection.epoch === 2 || peer.warnings.length > 0);
    await peer.connection.close();
    return peer.warnings;
  }

  test("a discovered NATS server may have a certificate for its own name or address", async () => {
    expect(await failOver("127.0.0.1", forAddress, "localhost", forName)).toEqual([]);
    expect(await failOver("localhost", forName, "127.0.0.1", forAddress)).toEqual([]);
  });

  test("failover to a discovered NATS server accepts a certificate for the configured server's host name", async () => {
    expect(await failOver("localhost", forName, "127.0.0.1", forName)).toEqual([]);
    expect(await failOver("127.0.0.1", forAddress, "localhost", forAddress)).toEqual([]);
  });

  test("a discovered NATS server with a mismatched certificate is named in a warning", async () => {
    expect(await failOver("127.0.0.1", forAddress, "127.0.0.1", forName)).toEqual([
      expect.stringMatching(/NATS server 127\.0\.0\.1:\d+: the server's certificate is for another name/),
    ]);
  });

  test("a NATS server discovered indirectly may present a certificate for the configured host name", () => {
    const list = new ServerList(checkNatsOptions({ servers: "nats.example." }).servers);
    for (const urls of [["10.0.0.1:4222"], ["10.0.0.2:4222"]]) {
      const [next] = list.inOrder();
      if (next !== undefined) list.connected(next, urls);
    }
    expect(list.inOrder().map(({ certificateNames }) => certificateNames)).toEqual([
      ["nats.example"],
      ["10.0.0.2", "nats.example"],
    ]);
  });
});
