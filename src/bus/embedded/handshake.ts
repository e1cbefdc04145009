import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import type { Socket } from "node:net";
import { isUnauthorized } from "../../clients/nats/client.ts";
import { UnauthorizedError } from "../../kernel/errors/errors.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import type { MutualLogin } from "../nats/link.ts";
import type { ReadKey } from "./key.ts";

// Both ends of each connection prove that they know the key, in the one round trip that a NATS login takes:
// 1. The host's INFO has a nonce.
// 2. The client's first CONNECT has only its own nonce and its proof.
// 3. The host checks that, and sends another INFO with its proof. So a stranger who connects gets nothing to guess the key from.
// 4. The client checks that, and only then sends its name, its subscriptions and its messages.

/** The INFO field that identifies a Rollcall broker. Its value is the version of the embedded bus protocol. */
export const BROKER_INFO_FIELD = "rollcall_broker";
export const BROKER_VERSION = 2;

/** The host's answer to a client without the key. Plain NATS clients and older nodes show it to their users. */
export const KEY_REFUSAL =
  "Authorization Violation: this embedded bus admits only Rollcall nodes with its key. Upgrade all nodes together, and connect other clients to a NATS server";

/**
 * What a proof is valid for. The host's port alone would not prevent a relay: a stranger could accept a client, leave the port to
 * a real host, and forward between the two.
 */
type Exchange = readonly [
  hostPort: number | undefined,
  clientAddress: string | undefined,
  clientPort: number | undefined,
  hostNonce: unknown,
  clientNonce: unknown,
];

/** The host's side of one connection's handshake. */
export interface Challenge {
  readonly nonce: string;
  /** @returns the host's proof, or undefined if the options of the client's CONNECT do not prove the key */
  answer(options: unknown): string | undefined;
}

export function challenge(socket: Socket, readKey: ReadKey): Challenge {
  const hostNonce = newNonce();
  return {
    nonce: hostNonce,
    answer: (options) => {
      const { nonce, proof } = looseFields<"nonce" | "proof">(options);
      if (typeof nonce !== "string") return undefined;
      const key = readKey();
      const exchange: Exchange = [
        socket.localPort,
        socket.remoteAddress,
        socket.remotePort,
        hostNonce,
        nonce,
      ];
      return isSame(proof, proofOf(key, "client", exchange)) ? proofOf(key, "host", exchange) : undefined;
    },
  };
}

/** Returns the client's side of the handshake. It rejects with `UnauthorizedError` unless the host has the same key. */
export function loginWithKey(port: number, readKey: ReadKey): MutualLogin {
  return async (socket, greeting, ask) => {
    const info = looseFields<typeof BROKER_INFO_FIELD | "nonce">(greeting);
    if (info[BROKER_INFO_FIELD] !== BROKER_VERSION || typeof info.nonce !== "string") {
      throw new UnauthorizedError(
        `Cannot join the embedded bus on port ${port}. Another program, or a node of another Rollcall version, has taken the port and does not prove the key. End it, or give all nodes another port with ROLLCALL_BUS_PORT or embeddedBus({ port }).`,
      );
    }
    const key = readKey();
    const nonce = newNonce();
    const exchange: Exchange = [port, socket.localAddress, socket.localPort, info.nonce, nonce];
    const connect = JSON.stringify({ nonce, proof: proofOf(key, "client", exchange) });
    const answer = await ask(`CONNECT ${connect}\r\n`).catch((error: unknown) => {
      if (!isUnauthorized(error)) throw error;
    });
    if (isSame(looseFields<"proof">(answer).proof, proofOf(key, "host", exchange))) return;
    throw new UnauthorizedError(
      `Cannot join the embedded bus on port ${port}, because its host does not have the key of this node. Run all nodes under the same account, or give them the same ROLLCALL_BUS_KEY, which they also need if they cannot share a key file. For a separate bus, choose another port with ROLLCALL_BUS_PORT or embeddedBus({ port }).`,
    );
  };
}

function newNonce(): string {
  return randomBytes(16).toString("base64url");
}

function proofOf(key: string, role: "client" | "host", exchange: Exchange): string {
  return createHmac("sha256", key)
    .update(JSON.stringify([BROKER_INFO_FIELD, role, ...exchange]))
    .digest("base64url");
}

function isSame(given: unknown, expected: string): boolean {
  const bytes = Buffer.from(typeof given === "string" ? given : "");
  return bytes.length === expected.length && timingSafeEqual(bytes, Buffer.from(expected));
}
