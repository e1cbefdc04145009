// Prints the URLs of all scripts that importing the package loads, ES modules and CommonJS alike.
import { Session } from "node:inspector";

await import("rollcall");
const urls = [];
const session = new Session();
session.connect();
session.on("Debugger.scriptParsed", ({ params }) => urls.push(params.url));
session.post("Debugger.enable");
console.log(JSON.stringify(urls.filter((url) => url.includes("/node_modules/"))));
