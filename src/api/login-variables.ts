import { readFileSync } from "node:fs";
import { nkeyAuthenticator } from "../clients/nats/credentials.ts";
import type { NatsBusOptions } from "../clients/nats/options.ts";
import type { ReadValue } from "../kernel/environment/parse-variables.ts";
import { HIDDEN } from "../kernel/errors/describe-value.ts";
import { invalidSetting } from "../kernel/errors/errors.ts";

export type NatsLogin = Pick<NatsBusOptions, "user" | "pass" | "credentialsFile" | "nkeySeed" | "token">;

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
