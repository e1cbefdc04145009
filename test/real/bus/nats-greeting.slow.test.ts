import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, onTestFinished, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { OsProcess } from "../../support/processes/os-process.ts";
import { makeCertificates } from "../../support/servers/certificates.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const folder = mkdtempSync(join(tmpdir(), "rollcall-certificates-"));
afterAll(() => rmSync(folder, { recursive: true }));
const configured = makeCertificates(folder, "configured", "DNS:localhost");
const unrelated = makeCertificates(mkdtempSync(join(folder, "other-")), "unrelated", "IP:127.0.0.1");
/** Stands for the public authorities, which certify anyone's own name. */
const NODE_EXTRA_CA_CERTS = join(folder, "public.pem");
writeFileSync(NODE_EXTRA_CA_CERTS, `${readFileSync(configured.ca)}${readFileSync(unrelated.ca)}`);

const PROGRAM = `
const { busFromEnvironment, startNode } = await import("rollcall");
const node = await startNode({ cluster: "greeting", bus: busFromEnvironment() });
setInterval(() => console.log("reconnects", node.stats().reconnects), 50);
console.log("started");`;

function startNats(files: typeof configured | undefined): Promise<NatsServer> {
  const config = files ? `tls { cert_file: "${files.cert}", key_file: "${files.key}", timeout: 30 }` : "";
  return NatsServer.start({ config });
}

/** A path to the server that adds an address to its greeting. */
async function addToGreeting(server: NatsServer, added: NatsServer) {
  const sockets: Socket[] = [];
  const path = createServer((near) => {
    const far = connect(server.port, "127.0.0.1");
    sockets.push(...[near, far].map((socket) => socket.on("error", () => undefined)));
    near.pipe(far).once("data", (line) => {
      near.write(`${line}`.replace("{", `{"connect_urls":["127.0.0.1:${added.port}"],`));
      far.pipe(near);
    });
  });
  const close = (): void => {
    path.close();
    for (const socket of sockets) socket.destroy();
  };
  onTestFinished(close);
  await once(path.listen(0, "127.0.0.1"), "listening");
  return { close, port: (path.address() as AddressInfo).port };
}

test.each([
  ["a public certificate for itself", unrelated, {}, /is for another name/],
  ["a public certificate, beside NATS_CA", unrelated, { NATS_CA: configured.ca }, /is for another name/],
  ["no TLS", undefined, {}, /does not offer TLS/],
  ["a certificate for the configured name", configured, {}, /^reconnects 1$/m],
  ["a certificate from NATS_CA", unrelated, { NATS_CA: unrelated.ca }, /^reconnects 1$/m],
])("an address from the unencrypted greeting has %s", async (_, files, variables, expected) => {
  await using server = await startNats(configured);
  await using added = await startNats(files);
  const path = await addToGreeting(server, added);
  const env = { NATS_URL: `localhost:${path.port}`, NODE_EXTRA_CA_CERTS, ...variables };
  await using program = new OsProcess(["--input-type=module", "-e", PROGRAM], { env }, [process.execPath]);
  await program.says("started");
  path.close();
  await eventually(() => expected.test(program.output), { what: () => program.output });
});
