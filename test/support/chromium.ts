import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { type Browser, chromium } from "playwright-core";

/** So that it looks for nothing outside of this machine. */
const QUIET = [
  ...["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync"],
  ...["--disable-background-networking", "--disable-component-update"],
];

/** Chromium reads only the last `--disable-features`, so the one here repeats those of Playwright. */
const DISABLED_BY_PLAYWRIGHT =
  `AimEnabled AvoidCorsURLLoaderRestartOnRedirect AvoidUnnecessaryBeforeUnloadCheckSync
  DestroyProfileOnBrowserClose HttpsFirstBalancedModeAutoEnable HttpsUpgrades LensOverlay MediaRouter NetworkTimeServiceQuerying
  OptimizationHints PaintHolding PreconnectToSearch ThirdPartyStoragePartitioning`.split(/\s+/);
/** Each context has a window, which would start renderers for its address bar and keep one in reserve. */
const UNUSED = ["WebUIOmniboxPopup", "WebUIOmniboxAimPopup", "SpareRendererForSitePerProcess"];

/** The first has no windows to draw, and opens a page in a third of the processor time. */
const PROGRAMS = ["chromium-headless-shell", "chromium"];

/** The Chromium that is on the PATH. */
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
