import { expect, test } from "vitest";
import { whenAborted } from "../../../src/kernel/abort-listeners.ts";

test("an abort callback is not called if an earlier callback removes it during the same abort", () => {
  const controller = new AbortController();
  const called: string[] = [];
  whenAborted(controller.signal, () => removeSecond?.());
  const removeSecond = whenAborted(controller.signal, () => called.push("second"));
  whenAborted(controller.signal, () => called.push("third"));
  controller.abort();
  expect(called).toEqual(["third"]);
});
