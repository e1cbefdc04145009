import { readCertificates } from "../clients/nats/certificate-variables.ts";
import type { TlsSettings } from "../clients/nats/tls.ts";
import type { ReadValue } from "../kernel/environment/parse-variables.ts";
import { invalidSetting } from "../kernel/errors/errors.ts";

const TLS_FIRST = "ROLLCALL_NATS_TLS_FIRST";

/** Returns the option `tls` for NATS, or undefined if no variable asks for one. @throws InvalidArgumentError */
export function readTlsVariables(read: ReadValue): TlsSettings | undefined {
  const first = read(TLS_FIRST) ?? "false";
  if (!/^(?:true|false|1|0)$/i.test(first)) throw invalidSetting(TLS_FIRST, first, "true or false");
  const variables = { cert: read("NATS_CERT"), key: read("NATS_KEY"), ca: read("NATS_CA") };
  // Each connect reads the files again. An unusable one must fail the start, also if only the leases would use it.
  readCertificates(variables);
  if (/true|1/i.test(first)) return { variables, handshakeFirst: true };
  return Object.values(variables).some(Boolean) ? { variables } : undefined;
}
