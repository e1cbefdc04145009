import { isIP } from "node:net";
import { type ConnectionOptions, checkServerIdentity, type PeerCertificate } from "node:tls";

/** SNI takes no IP address, but Bun 1.3 checks a certificate's names only if there is a server name. This one is reserved. */
const NO_SERVER_NAME = process.versions["bun"] === undefined ? "" : "ip-address.invalid";

/**
 * The options for `tls.connect` that check the names in the server's certificate, in every runtime.
 *
 * @param names host names or IP addresses: the certificate must be valid for one of them, or for `given.servername` if that is set
 * @param counts false if this name is not enough for this certificate. It must be true for one name.
 */
export function nameCheckOptions(
  given: ConnectionOptions,
  names: readonly string[],
  counts: (name: string, certificate: PeerCertificate) => boolean = () => true,
): ConnectionOptions {
  const check = given.checkServerIdentity ?? checkServerIdentity;
  return {
    servername: (given.servername ?? names.find((name) => isIP(name) === 0)) || NO_SERVER_NAME,
    checkServerIdentity(_, certificate) {
      if (given.servername) return check(given.servername, certificate);
      const mismatches = names
        .filter((name) => counts(name, certificate))
        .map((name) => check(name, certificate));
      return mismatches.every(Boolean) ? mismatches[0] : undefined;
    },
  };
}
