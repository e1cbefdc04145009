import { redact } from "../../../kernel/errors/redact.ts";
import type { RedisAddress } from "./address.ts";
import { type RedisConnection, toResult } from "./connection.ts";

/** A server without the command AUTH repeats its arguments, and truncates long ones. */
const ARGUMENTS = /, with args beginning with:.*/s;

/**
 * Logs in and selects the database. Later commands need not wait for this, because the server replies in order. Never rejects.
 * @returns the problems, each with advice for the operator
 */
export async function logIn(connection: RedisConnection, { database, password, user }: RedisAddress) {
  const login =
    password === undefined
      ? undefined
      : toResult(connection.command("AUTH", ...(user === undefined ? [] : [user]), password));
  const selected = database === 0 ? undefined : toResult(connection.command("SELECT", database));
  const [loginError, selectError] = [(await login)?.error, (await selected)?.error];
  const needsNone =
    loginError !== undefined && /without any password configured|no password is set/i.test(loginError);
  const remedy = /\s$/.test(password ?? "")
    ? "Remove the white space at the end of the password"
    : "Correct them in the URL";
  return {
    userError:
      loginError === undefined || needsNone
        ? undefined
        : `The server refuses the user or password: ${redact(loginError.replace(ARGUMENTS, ""), password).replace(/\.$/, "")}. ${remedy}.`,
    databaseError:
      selectError === undefined
        ? undefined
        : `The server has no database ${database}: ${selectError}. Use another one, or raise \`databases\` on the server.`,
    warning: needsNone
      ? "The URL has a password, but the server does not ask for one. Set requirepass, or a user, on the server."
      : undefined,
  };
}
