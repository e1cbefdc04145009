import { readFileSync } from "node:fs";
import type { Authenticator } from "nats";
// The bus has its own client. The rest of the package would add a third to the time that importing Rollcall takes.
import { credsAuthenticator, nkeyAuthenticator } from "nats/lib/nats-base-client/authenticator.js";
import { decodeSettingsFile } from "../../kernel/text/decode-text.ts";

// From here, so that only this file knows the private path.
export { nkeyAuthenticator };

const BLOCK = /(-{3,}\s*BEGIN[A-Z\s]*-{3,})(.*?)(-{3,}\s*END[A-Z\s]*-{3,})/gs;

/**
 * Creates an authenticator from the content of a `.creds` file. Package `nats` accepts only the exact layout that `nsc` writes,
 * so that is restored first: editors add blanks, mail wraps the JWT, and environment variables turn line breaks into spaces or a
 * literal `\n`.
 */
export function credentialsOf(content: string | Uint8Array): Authenticator {
  const text = decodeSettingsFile(content)
    .replace(/(?:\\r)?\\n/g, "\n")
    .replace(BLOCK, (_, begin, body: string, end) => `\n${begin}\n${body.replace(/\s/g, "")}\n${end}\n`);
  return credsAuthenticator(Buffer.from(text));
}

interface CredentialsFile {
  readonly authenticator: Authenticator;
  /** Returns why the file could not be read at the last login, or undefined if it could. */
  problem(): string | undefined;
}

/**
 * Reads the file at each login, so that renewed credentials are picked up. If the file is unreadable or half written, it is
 * assumed to be in the middle of an update, and the last good content is used.
 */
export function credentialsFromFile(file: string): CredentialsFile {
  let last: Authenticator | undefined;
  let problem: string | undefined;
  return {
    problem: () => problem,
    authenticator(nonce) {
      try {
        const current = credentialsOf(readFileSync(file));
        const answer = current(nonce);
        last = current;
        problem = undefined;
        return answer;
      } catch (error) {
        if (last === undefined) throw error;
        problem = `Cannot read ${file} (${String(error)}). The node uses its previous content.`;
        return last(nonce);
      }
    },
  };
}
