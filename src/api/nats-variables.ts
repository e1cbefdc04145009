import { readFileSync } from "node:fs";
import { readCertificates } from "../clients/nats/certificate-variables.ts";
import { nkeyAuthenticator } from "../clients/nats/credentials.ts";
import type { NatsBusOptions } from "../clients/nats/options.ts";
import type { TlsSettings } from "../clients/nats/tls.ts";
import type { ReadValue } from "../kernel/environment/parse-variables.ts";
import { HIDDEN } from "../kernel/errors/describe-value.ts";
import { invalidSetting } from "../kernel/errors/errors.ts";

type NatsLogin = Pick<NatsBusOptions, "user" | "pass" | "credentialsFile" | "nkeySeed" | "token">;

/** The validated environment variables that configure NATS, for the bus and for leases. */
export interface NatsVariables {
  /** The NATS server addresses. If undefined, the embedded bus is used. */
  readonly nats: readonly string[] | undefined;
  readonly natsLogin: NatsLogin;
  readonly natsTls?: TlsSettings | undefined;
}

/**
 * Returns the login options for NATS. As for the `nats` command, the first of these counts: a user with a password, a `.creds`
 * file, an NKey file, a token. A user without a password is a token.
 *
 * @param isInUrl true if `NATS_URL` has a login, which is often composed of these variables. Only `NATS_CREDS` overrides it
 * @throws InvalidArgumentError
 */
export function readLoginVariables(read: ReadValue, isInUrl: boolean): NatsLogin {
  const [user, pass, credentialsFile, nkeyFile] = [
    "NATS_USER",
    "NATS_PASSWORD",
    "NATS_CREDS",
    "NATS_NKEY",
  ].map(read);
  if (user && pass && !isInUrl) return { user, pass };
  if (credentialsFile) return { credentialsFile };
  if (isInUrl) return {};
  if (nkeyFile) return { nkeySeed: readSeed(nkeyFile) };
  const token = user || read("NATS_TOKEN");
  if (token) return { token };
  if (pass) throw invalidSetting("NATS_PASSWORD", HIDDEN, "set together with NATS_USER");
  return {};
}

function readSeed(file: string): string {
  try {
    const seed = /^\s*(SU\w+)\s*$/m.exec(readFileSync(file, "utf8"))?.[1] ?? "";
    // Throws if the checksum is wrong.
    nkeyAuthenticator(Buffer.from(seed))("");
    if (seed !== "") return seed;
  } catch {
    // An error of the file system repeats the path, which may be the seed itself.
  }
  throw invalidSetting(
    "NATS_NKEY",
    file,
    'the path of a readable file with an NKey seed, which starts with "SU"',
  );
}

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
