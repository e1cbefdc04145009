// Needs: openssl

import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { credsAuthenticator, nkeys } from "nats";
import { afterEach, describe, expect, test } from "vitest";
import { AuthFailureTracker } from "../../../src/bus/nats/auth-failure-tracker.ts";
import { natsBus } from "../../../src/bus/nats.ts";
import type { NatsBusOptions } from "../../../src/clients/nats/options.ts";
import { RealClock } from "../../support/clocks/real-clock.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { makeCertificates } from "../../support/servers/certificates.ts";
import { makeOperatorSetup } from "../../support/servers/nats-jwt.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const disposables: AsyncDisposable[] = [];
afterEach(async () => {
  for (const disposable of disposables.splice(0).reverse()) await disposable[Symbol.asyncDispose]();
});

async function startServer(config: string): Promise<NatsServer> {
  const server = await NatsServer.start({ config });
  disposables.push(server);
  return server;
}

async function connectPeer(options: NatsBusOptions, clock = new RealClock()): Promise<BusPeer> {
  const peer = await BusPeer.connect(natsBus(options), "a", { clock });
  disposables.push({ [Symbol.asyncDispose]: () => peer.connection.close() });
  return peer;
}

async function restart(server: NatsServer): Promise<void> {
  await server.kill();
  await server.run();
}

/** A clock on which a minute takes three real seconds. */
class FastClock extends RealClock {
  override now() {
    const { monotonicMs, wallMs } = super.now();
    return { monotonicMs: monotonicMs * 20, wallMs };
  }
}

const PASSWORD = "authorization { user: u, password: right }";

describe("temporary authentication failures", () => {
  test("a NATS connection survives repeated authentication failures across two reconnects", async () => {
    const server = await startServer(PASSWORD);
    let refusals = 0;
    const authenticator = () => {
      refusals -= 1;
      return { user: "u", pass: refusals >= 0 ? "not yet" : "right" };
    };
    const peer = await connectPeer({ servers: server.url, authenticator });
    for (const [index, times] of [5, 1, 1].entries()) {
      refusals = times;
      await restart(server);
      await eventually(() => peer.connection.epoch === index + 2);
    }
    await peer.connection.flush();
    expect(peer.statusKinds).not.toContain("closed");
    // All these refusals produce a single warning.
    expect(peer.warnings).toEqual(["NATS reported an error: Authorization Violation"]);
  });

  test("a NATS authenticator that throws temporarily is retried", async () => {
    const server = await startServer(PASSWORD);
    let failures = 0;
    const authenticator = () => {
      failures -= 1;
      if (failures >= 0) throw new Error("the vault is sealed");
      return { user: "u", pass: "right" };
    };
    const peer = await connectPeer({ servers: server.url, authenticator });
    failures = 3;
    await restart(server);
    await eventually(() => peer.connection.epoch === 2);
    expect(peer.warnings).toEqual([expect.stringContaining("the vault is sealed")]);
  });

  test("a minute of continuous authentication failures closes the NATS connection as unauthorized", async () => {
    const server = await startServer(PASSWORD);
    const peer = await connectPeer({ servers: server.url, user: "u", pass: "right" }, new FastClock());
    await server.configure("authorization { user: u, password: changed }");
    server.signal("SIGHUP");
    await eventually(() => peer.statusKinds.includes("closed"));
    expect(peer.statuses.at(-1)).toMatchObject({
      kind: "closed",
      unauthorized: true,
      error: { message: "Authorization Violation" },
    });
    expect([peer.connection.connected, peer.publish("t.x", "x")]).toEqual([false, false]);
  });

  test("intermittent authentication failures do not close the NATS connection", () => {
    const refusals = new AuthFailureTracker();
    const everySecond = (fromMs: number, toMs: number): boolean[] => {
      const verdicts = [];
      for (let nowMs = fromMs; nowMs <= toMs; nowMs += 1_000) verdicts.push(refusals.refused(nowMs));
      return verdicts;
    };
    expect(everySecond(0, 59_000)).not.toContain(true);
    refusals.accepted();
    expect(everySecond(60_000, 119_000)).not.toContain(true);
    expect(everySecond(140_000, 199_000)).not.toContain(true);
    expect(refusals.refused(200_000)).toBe(true);
  });
});

test("a NATS reconnect uses renewed certificate files", async () => {
  const server = await startServer("");
  const folder = join(server.directory, "certificates");
  async function renew() {
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(folder);
    const { ca, cert, key } = makeCertificates(folder);
    await server.configure(
      `tls { cert_file: "${cert}", key_file: "${key}", ca_file: "${ca}", verify: true }`,
    );
    await restart(server);
    return { caFile: ca, certFile: cert, keyFile: key };
  }
  const peer = await connectPeer({ servers: server.url, tls: await renew() });
  await renew();
  await eventually(() => peer.connection.epoch === 2);
});

describe("credentials files", () => {
  test("a NATS reconnect uses a replaced credentials file", async () => {
    const [first, second] = [makeOperatorSetup(), makeOperatorSetup()];
    const server = await startServer(first.serverConfig);
    const file = join(server.directory, "user.creds");
    writeFileSync(file, first.creds);
    const peer = await connectPeer({ servers: server.url, credentialsFile: file });
    writeFileSync(file, second.creds);
    await server.configure(second.serverConfig);
    await restart(server);
    await eventually(() => peer.connection.epoch === 2);
  });

  test("a NATS reconnect uses cached credentials if the credentials file is missing or half written", async () => {
    const setup = makeOperatorSetup();
    const server = await startServer(setup.serverConfig);
    const file = join(server.directory, "user.creds");
    writeFileSync(file, setup.creds);
    const peer = await connectPeer({ servers: server.url, credentialsFile: file });
    const spoil = [
      () => rmSync(file),
      () => writeFileSync(file, setup.creds.slice(0, setup.creds.length / 2)),
      () => writeFileSync(file, ""),
    ];
    for (const [index, spoilt] of spoil.entries()) {
      spoilt();
      await restart(server);
      await eventually(() => peer.connection.epoch === index + 2);
    }
    expect(peer.warnings[0]).toMatch(/Cannot read .*user\.creds .*ENOENT/);
  });

  test("the bus reconnects to NATS after a custom authenticator briefly fails to read its file", async () => {
    const setup = makeOperatorSetup();
    const server = await startServer(setup.serverConfig);
    let isAway = false;
    const authenticator = credsAuthenticator(() => {
      if (isAway) throw new Error("ENOENT");
      return Buffer.from(setup.creds);
    });
    const peer = await connectPeer({ servers: server.url, authenticator });
    isAway = true;
    await restart(server);
    await eventually(() => peer.warnings.length > 0);
    isAway = false;
    await eventually(() => peer.connection.epoch === 2);
  });

  test("a NATS credentials file is accepted as editors save it", async () => {
    const setup = makeOperatorSetup();
    const server = await startServer(setup.serverConfig);
    const file = join(server.directory, "user.creds");
    const text = setup.creds;
    const variants: Record<string, string | Buffer> = {
      "as nsc writes it": text.replace("\n\n", "\n\n***** IMPORTANT *****\nNKEY Seed printed below.\n\n"),
      "trailing blanks": text.replaceAll("\n", " \t\u00a0\n"),
      indented: text.replace(/^/gm, "    "),
      "blank lines": text.replaceAll("\n", "\n\n"),
      CRLF: text.replaceAll("\n", "\r\n"),
      "no final line break": text.trimEnd(),
      "UTF-8 with a byte order mark": `\ufeff${text}`,
      "a comment in Latin-1": Buffer.from(`# büro\n${text}`, "latin1"),
    };
    for (const [how, content] of Object.entries(variants)) {
      writeFileSync(file, content);
      for (const login of [{ credentialsFile: file }, { credentials: content }]) {
        const connecting = (async () => connectPeer({ servers: server.url, ...login }))();
        await expect(connecting, how).resolves.toBeDefined();
      }
    }
    writeFileSync(file, text.slice(0, text.indexOf("\n\n")));
    expect(() => natsBus({ credentialsFile: file })).toThrow(/with a user JWT and an NKey seed/);
    expect(() => natsBus({ credentialsFile: `${file}.gone` })).toThrow(/readable/);
  });
});

test("a trailing newline is stripped from NATS secrets, but spaces are kept", async () => {
  const pair = nkeys.createUser();
  const byPassword = await startServer('authorization { user: u, password: " right " }');
  await connectPeer({ servers: byPassword.url, user: "\ufeffu\n", pass: " right \r\n" });
  const byToken = await startServer("authorization { token: t0ken }");
  await connectPeer({ servers: byToken.url, token: "t0ken\n" });
  const byKey = await startServer(`authorization { users: [ { nkey: ${pair.getPublicKey()} } ] }`);
  await connectPeer({ servers: byKey.url, nkeySeed: `\ufeff${new TextDecoder().decode(pair.getSeed())} \n` });
});

test("a wrong NATS password fails the first connect immediately", async () => {
  const server = await startServer(PASSWORD);
  const failure = connectPeer({ servers: server.url, user: "u", pass: "wrong" });
  await expect(failure).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await expect(failure).rejects.toThrow(/Authorization Violation/);
});
