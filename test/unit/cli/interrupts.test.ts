import { expect, test } from "vitest";
import { onSignals } from "../../../src/cli/interrupts.ts";
import { eventually } from "../../support/eventually.ts";

test("only an immediate repeat of the same signal is ignored", async ({ onTestFinished }) => {
  onTestFinished(() => void process.removeAllListeners("SIGHUP").removeAllListeners("SIGQUIT"));
  const caught: string[] = [];
  onSignals(["SIGHUP", "SIGQUIT"], (signal) => caught.push(signal));
  for (const signal of ["SIGHUP", "SIGHUP", "SIGQUIT"] as const) process.emit(signal, signal);
  expect(caught).toEqual(["SIGHUP", "SIGQUIT"]);
  await eventually(() => process.emit("SIGHUP", "SIGHUP") && caught.length === 3);
});
