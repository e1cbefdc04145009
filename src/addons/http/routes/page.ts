import type { App } from "../context.ts";
import { PAGE_FILES } from "../files.ts";

const MEDIA_TYPES: Readonly<Record<string, string>> = {
  html: "text/html; charset=utf-8",
  css: "text/css; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  svg: "image/svg+xml",
};

/** Content Security Policy: same-origin resources only, and no inline scripts or styles. */
const CONTENT_SECURITY_POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/** Serves the live page's static files. */
export function addPage(app: App): void {
  for (const [name, text] of PAGE_FILES) {
    app.get(name === "index.html" ? "/" : `/${name}`, (c) =>
      c.body(text, 200, {
        "content-type": MEDIA_TYPES[name.slice(name.lastIndexOf(".") + 1)] ?? "text/plain; charset=utf-8",
        "content-security-policy": CONTENT_SECURITY_POLICY,
        "referrer-policy": "no-referrer",
        "cache-control": "no-cache",
      }),
    );
  }
}
