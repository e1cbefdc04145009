import { createHmac, timingSafeEqual } from "node:crypto";
import type { RequestListener } from "node:http";
import type { ConnectRequest, User } from "rollcall/channels";
import { Name, refusal } from "./todos.ts";

const BLOCKED = ["mallory"];

/** Short-lived tokens. Each is signed with the address that asked for it, so it is useless elsewhere. */
export class Logins {
  /** @param secret the same on all nodes */
  constructor(
    private readonly secret: string,
    private readonly lifetimeMs: number,
  ) {}

  issue(id: string, address: string): string {
    const claims = Buffer.from(JSON.stringify({ id, expiresMs: Date.now() + this.lifetimeMs }));
    return this.#sign(claims.toString("base64url"), address);
  }

  /** Runs for each connection, and for each renewal of its token. The page shows the message of a refusal. */
  userOf({ token = "", address }: Pick<ConnectRequest, "token" | "address">): User {
    const [claims = ""] = token.split(".");
    const [given, signed] = [Buffer.from(token), Buffer.from(this.#sign(claims, address))];
    if (given.length !== signed.length || !timingSafeEqual(given, signed))
      throw refusal("Your login is not valid.");
    const user: User = JSON.parse(Buffer.from(claims, "base64url").toString());
    if (Name.safeParse(user.id).data !== user.id) throw refusal("A name has 1 to 40 characters.");
    if (BLOCKED.includes(user.id)) throw refusal(`${user.id} is blocked.`);
    // Rollcall checks `expiresMs`.
    return user;
  }

  #sign(claims: string, address: string): string {
    return `${claims}.${createHmac("sha256", this.secret).update(`${claims} ${address}`).digest("base64url")}`;
  }
}

/** Answers `/token?user=ann`. Check your session cookie here: this example believes every name. */
export function serveTokens(logins: Logins, origins: readonly string[]): RequestListener {
  return ({ headers: { origin = "" }, socket, url = "" }, response) => {
    const id = new URLSearchParams(url.slice(url.indexOf("?"))).get("user") ?? "";
    // A page whose node was killed asks the other one.
    if (origins.includes(origin)) response.setHeader("access-control-allow-origin", origin);
    response.setHeader("cache-control", "no-store").end(logins.issue(id, socket.remoteAddress ?? ""));
  };
}
