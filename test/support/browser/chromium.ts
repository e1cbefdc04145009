// Needs: chromium

import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { type Browser, chromium } from "playwright-core";

/** Flags that stop Chromium from contacting other hosts. */
const QUIET = [
  ...["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync"],
  ...["--disable-background-networking", "--disable-component-update"],
];

/** Chromium reads only the last `--disable-features` flag, so ours must repeat the features that Playwright disables. */
const DISABLED_BY_PLAYWRIGHT =
  `AimEnabled AvoidCorsURLLoaderRestartOnRedirect AvoidUnnecessaryBeforeUnloadCheckSync
  DestroyProfileOnBrowserClose HttpsFirstBalancedModeAutoEnable HttpsUpgrades LensOverlay MediaRouter NetworkTimeServiceQuerying
  OptimizationHints PaintHolding PreconnectToSearch ThirdPartyStoragePartitioning`.split(/\s+/);
/** Without disabling these, each browser context starts extra renderer processes: for its address bar, and a spare one. */
const UNUSED = ["WebUIOmniboxPopup", "WebUIOmniboxAimPopup", "SpareRendererForSitePerProcess"];

/** The headless shell is preferred: it draws no windows, and opens a page in a third of the CPU time. */
const PROGRAMS = ["chromium-headless-shell", "chromium"];

/** Launches the Chromium that is on the PATH. */
export function openBrowser(...args: readonly string[]): Promise<Browser> {
  const features = `--disable-features=${[...DISABLED_BY_PLAYWRIGHT, ...UNUSED].join()}`;
  return chromium.launch({ executablePath: chromiumPath(), args: [...QUIET, features, ...args] });
}

function chromiumPath(): string {
  const folders = (process.env["PATH"] ?? "").split(delimiter);
  const files = PROGRAMS.flatMap((program) => folders.map((folder) => join(folder, program)));
  const found = files.find((file) => existsSync(file));
  if (found === undefined) throw new Error("there is no chromium on the PATH");
  return found;
}
