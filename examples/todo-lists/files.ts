import { readFile } from "node:fs/promises";
import type { RequestListener } from "node:http";

const TYPES: Record<string, string> = { html: "text/html", css: "text/css", js: "text/javascript" };

/** Serves the page, and the module in its import map. With a bundler such as Vite you need none of this. */
export function serveFiles(ports: readonly number[]): RequestListener {
  async function read(path: string): Promise<string | Buffer> {
    if (path === "ports.js") return `export default ${JSON.stringify(ports)};`;
    const [, module] = path.split(/^rollcall\//);
    if (module === undefined) return readFile(new URL(`./page/${path}`, import.meta.url));
    return readFile(new URL(`./${module}`, import.meta.resolve("rollcall/channels/client")));
  }

  return async (request, response) => {
    const url = (request.url ?? "").replace(/^\/(\?|$)/, "/index.html?");
    // The only dot is that of the extension, so a path cannot leave its folder.
    const [, path, extension = ""] = /^\/([\w/-]+\.(html|css|js))(?:\?|$)/.exec(url) ?? [];
    const body = path && (await read(path).catch(() => undefined));
    if (body === undefined) response.writeHead(404).end();
    else response.writeHead(200, { "content-type": TYPES[extension] }).end(body);
  };
}
