import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";

test("importing the Redis driver leaves string methods fast", async () => {
  const source = 'await import("rollcall/redis"); console.log(String(%HasFastProperties(String.prototype)));';
  const flags = ["--allow-natives-syntax", "--input-type=module"];
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, "-e", source]);
  expect(stdout).toBe("true\n");
});
