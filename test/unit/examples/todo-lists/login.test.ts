import { expect, test } from "vitest";
import { Logins } from "../../../../examples/todo-lists/login.ts";

const logins = new Logins("secret", 60_000);
const address = "192.0.2.1";
const token = logins.issue("ann", address);
const [bobsClaims] = logins.issue("bob", address).split(".");
const INVALID = "Your login is not valid.";

test("a login token of the todo example contains its user and its expiry time", () => {
  expect(logins.userOf({ token, address })).toEqual({ id: "ann", expiresMs: expect.any(Number) });
});

test.each([
  ["an empty token", "", INVALID],
  ["a user name in place of a token", "ann", INVALID],
  ["a token with changed claims", `${bobsClaims}.${token.split(".")[1]}`, INVALID],
  ["a token issued to another IP address", logins.issue("ann", "192.0.2.2"), INVALID],
  ["a token signed with another secret", new Logins("other", 60_000).issue("ann", address), INVALID],
  ["a blank name", logins.issue(" ", address), "A name has 1 to 40 characters."],
])("the todo example refuses an invalid login: %s", (_, token, message) => {
  expect(() => logins.userOf({ token, address })).toThrow(
    expect.objectContaining({ code: "REFUSED", message }),
  );
});
