import { expect, test } from "vitest";
import { SecretCheck } from "../../../src/cli/doctor/secrets.ts";
import { asCommand, makeIncarnation, makeNodeId } from "../../../src/kernel/ids.ts";

test("doctor fails for a node with another secret, however many commands it has heard first", () => {
  const check = new SecretCheck();
  const incarnation = makeIncarnation(1, [2, 3]);
  for (let index = 0; index < 20; index += 1) check.heard(makeNodeId(`ops-${index}`, asCommand(incarnation)));
  check.heard(makeNodeId("web-2", incarnation));
  expect(check.finish()).toMatchObject([
    { level: "fail", what: expect.stringMatching(/: web-2@\w+$/) },
    { level: "warn", what: expect.stringContaining(": ops-0@") },
  ]);
});
