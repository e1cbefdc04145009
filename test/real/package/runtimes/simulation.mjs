// Uses cryptography, compression, and the functions that only newer runtimes have, in three simulations. Prints a result for each.
import nodeCrypto from "node:crypto";
import { promisify } from "node:util";
import zlib from "node:zlib";
import { simulate } from "rollcall/testing";

const HASH = { name: "PBKDF2", hash: "SHA-256", salt: new Uint8Array(16), iterations: 50_000 };
const results = [];
async function workload(sim) {
  await sim.sleep(1_000);
  const startMs = Date.now();
  const key = await crypto.subtle.importKey("raw", new Uint8Array(8), "PBKDF2", false, ["deriveBits"]);
  await crypto.subtle.deriveBits(HASH, key, 256);
  await promisify(nodeCrypto.scrypt)("password", "salt", 32);
  await promisify(zlib.gzip)(new Uint8Array(1_000_000));
  const now = globalThis.Temporal?.Now;
  const temporal =
    now &&
    [
      now.instant(),
      now.zonedDateTimeISO().toInstant(),
      `${now.plainDateTimeISO("Asia/Tokyo")}+09:00`,
      `${now.plainDateISO("UTC")}T${now.plainTimeISO("UTC")}Z`,
    ].map((time) => Date.parse(time.toString()));
  results.push({ startMs, endMs: Date.now(), temporal, uuid: nodeCrypto.randomUUIDv7?.() });
}
for (const seed of ["a", "a", "b"]) await simulate({ seed, nodes: 1, workload });
console.log(JSON.stringify(results));
