import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { redisObjects } from "../../../../src/redis.ts";
import { FakeNames } from "../../../support/network/fake-names.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { makeCertificates } from "../../../support/servers/certificates.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";

const use = (url: string) => redisObjects(url).claim({ type: "t", key: "k", shard: 0 }, undefined);

test("a busy node reaches a Redis whose other address does not work", async () => {
  await using server = await RedisServer.start({ config: "appendonly yes\nappendfsync always" });
  new FakeNames(["127.0.0.1", "127.0.0.2"]);
  const block = (): void => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
    next = setImmediate(block);
  };
  let next = setImmediate(block);
  await use(`redis://states.test:${server.port}`).finally(() => clearImmediate(next));
});

test("the error names the cause for each address of a Redis", async () => {
  new FakeNames(["127.0.0.1", "127.0.0.2"]);
  await expect(use(`redis://states.test:${await freePort()}`)).rejects.toThrow(
    /ECONNREFUSED 127.0.0.1.*ECONNREFUSED 127.0.0.2/,
  );
});

test("TLS on only one side of Redis is explained", async () => {
  const folder = mkdtempSync(join(tmpdir(), "rollcall-certificates-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const { cert, key } = makeCertificates(folder);
  const port = await freePort();
  await using server = await RedisServer.start({
    config: `tls-port ${port}\ntls-cert-file ${cert}\ntls-key-file ${key}\ntls-auth-clients no`,
  });
  await expect(use(`redis://127.0.0.1:${port}`)).rejects.toThrow("requires TLS, use rediss://");
  await expect(use(`rediss://127.0.0.1:${server.port}`)).rejects.toThrow(/without TLS.*use redis:\/\//);
});

test("a TLS alert in place of a Redis reply is explained", async () => {
  const alert = Buffer.from([0x15, 3, 3, 0, 2, 2, 70]);
  const server = createServer((socket) =>
    socket.on("error", () => undefined).once("data", () => socket.end(alert)),
  );
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  await expect(use(`redis://127.0.0.1:${port}`)).rejects.toThrow("requires TLS, use rediss://");
});
