import { buildSync } from "esbuild";
import { expect, test } from "vitest";
import { z } from "zod";
import { openBrowser } from "../../../support/browser/chromium.ts";
import { ChannelsFixture } from "../../../support/channels/channels-fixture.ts";
import { eventually } from "../../../support/eventually.ts";

/** It adds its listener after the client's own. A headless tab is never hidden, so the page pretends. */
const SCRIPT = `
  import { connect } from "../../../../src/channels-client.ts";
  window.start = async (transport, visibility) => {
    if (transport === "longpoll") window.WebSocket = undefined;
    if (visibility === "hidden") Object.defineProperty(document, "visibilityState", { value: "hidden" });
    const page = connect("/socket", { params: { user: "ann" } }).channel("page");
    page.subscribe(() => {});
    await page.push("say", { line: "hello" });
    addEventListener("pagehide", () => page.push("say", { line: "bye" }));
  };`;

test("a channel message sent while a Chromium page unloads still reaches the server", async () => {
  const stdin = { contents: SCRIPT, resolveDir: import.meta.dirname };
  const [script] = buildSync({ stdin, bundle: true, write: false }).outputFiles;
  await using fixture = await ChannelsFixture.open();
  await using browser = await openBrowser();
  const { app, port } = await fixture.start();
  const lines: string[] = [];
  app.channel("page", {
    join: () => true,
    accepts: { say: z.object({ line: z.string() }) },
    on: { say: ({ line }) => void lines.push(line) },
  });
  const page = await browser.newPage();
  await page.goto(`http://127.0.0.1:${port}/first`);
  for (const transport of ["websocket", "longpoll"])
    for (const visibility of ["visible", "hidden"]) {
      await page.addScriptTag({ content: script?.text ?? "" });
      await page.evaluate(`start("${transport}", "${visibility}")`);
      await page.goto(`http://127.0.0.1:${port}/after-${transport}-${visibility}`);
      await eventually(() => lines.length === 2 && app.stats().channels === 0);
      expect(lines.splice(0)).toEqual(["hello", "bye"]);
    }
});
