// Needs: nginx

import { readFileSync } from "node:fs";
import { firstResponse, placeFor, type ServerPlace, ServerProcess } from "./server-process.ts";

/** A real nginx that runs the recipe of a page of the manual. */
export class Nginx extends ServerProcess {
  /** @param adapt replaces the recipe's addresses and paths with the test's */
  static async start(doc: string, adapt: (recipe: string, place: ServerPlace) => string): Promise<Nginx> {
    const [, recipe = ""] = /```nginx\n(.*?)```/s.exec(readFileSync(doc, "utf8")) ?? [];
    const place = await placeFor("nginx");
    return new Nginx(place).begin(adapt(recipe, place));
  }

  protected override command(configFile: string): readonly [string, ...string[]] {
    return ["nginx", "-p", this.directory, "-c", configFile];
  }

  protected override configuration(recipe: string): readonly string[] {
    const folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
      (name) => `${name}_temp_path ${name};`,
    );
    const main = "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}";
    return [main, "http {", "access_log off;", ...folders, recipe, "}"];
  }

  protected override async answers(): Promise<boolean> {
    return (await firstResponse(this.port, "not HTTP\r\n\r\n")) !== undefined;
  }
}
