// Needs: openssl

import { execFileSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/**
 * Makes a certificate, signed by the directory's certificate authority, which the first call creates.
 *
 * @returns the paths of the files
 */
export function makeCertificates(
  directory: string,
  name = "server",
  altNames = "DNS:localhost, IP:127.0.0.1",
): { ca: string; cert: string; key: string } {
  const file = (name: string): string => join(directory, name);
  const openssl = (parameters: string): void => {
    execFileSync("openssl", parameters.split(" "), { stdio: "ignore", cwd: directory });
  };
  const newKey = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";
  if (!existsSync(file("ca.pem")))
    openssl(`req -x509 ${newKey} -keyout ca.key -out ca.pem -days 2 -subj /CN=authority`);
  openssl(`req ${newKey} -keyout ${name}.key -out ${name}.csr -subj /CN=${name}`);
  writeFileSync(file(`${name}.cnf`), `subjectAltName = ${altNames}\n`);
  const signing = "-CA ca.pem -CAkey ca.key -CAcreateserial -days 2";
  openssl(`x509 -req -in ${name}.csr -out ${name}.pem ${signing} -extfile ${name}.cnf`);
  return { ca: file("ca.pem"), cert: file(`${name}.pem`), key: file(`${name}.key`) };
}
