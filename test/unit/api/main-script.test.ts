import { afterEach, expect, test, vi } from "vitest";
import { mainScript } from "../../../src/api/program-name.ts";

const { argv, execArgv } = process;

afterEach(() => {
  Object.assign(process, { argv, execArgv });
  vi.unstubAllEnvs();
});

function scriptOf(flag: string, argument: string, pm2Script?: string): string | undefined {
  Object.assign(process, { argv: ["node", argument], execArgv: [flag] });
  vi.stubEnv("pm_exec_path", pm2Script);
  return mainScript();
}

test("the main script is the user's file, also under PM2", () => {
  expect(scriptOf("--enable-source-maps", "/shop.js")).toBe("/shop.js");
  expect(scriptOf("--expose-gc", "/pm2/ProcessContainer.js", "/shop.js")).toBe("/shop.js");
  expect(scriptOf("--expose-gc", "/forked.js", "/shop.js")).toBe("/forked.js");
});

test.each(["-e", "-p", "-pe", "--eval", "--eval=1", "--print"])(
  "an argument of node %s is no script",
  (flag) => {
    expect(scriptOf(flag, "secret")).toBeUndefined();
  },
);
