import { execFile } from "node:child_process";
import type { Finding } from "../../src/cli/doctor/finding.ts";
import { freePort } from "./network/free-port.ts";

/** Runs the built `rollcall doctor` with only these variables. Without `NATS_URL`, its embedded bus gets a port of its own. */
export async function doctor(variables: Readonly<Record<string, string>>): Promise<readonly Finding[]> {
  const bus = "NATS_URL" in variables ? {} : { ROLLCALL_BUS_PORT: `${await freePort()}` };
  const options = { env: { ...bus, ...variables } };
  const output = await new Promise<string>((resolve) => {
    execFile(process.execPath, ["dist/cli/main.js", "doctor", "--json"], options, (_error, out) =>
      resolve(out),
    );
  });
  return JSON.parse(output);
}
