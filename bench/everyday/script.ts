// The baseline of the command: `script.ts ask SUBJECT JSON`, `script.ts pages SUBJECT` or `script.ts lines SUBJECT`.
import { text } from "node:stream/consumers";
import { connect } from "nats";
import { sendInLanes } from "../load/sending.ts";
import { PATIENCE_MS, prefixOf } from "./plain.ts";

const IN_FLIGHT = 64;

const [action, name, message = ""] = process.argv.slice(2);
const subject = prefixOf(`${process.env["ROLLCALL_CLUSTER"]}`) + name;
const connection = await connect({ servers: `${process.env["NATS_URL"]}`, noAsyncTraces: true });
const ask = async <T>(input: unknown): Promise<T> =>
  (await connection.request(subject, JSON.stringify(input), { timeout: PATIENCE_MS })).json();

if (action === "ask") console.log(JSON.stringify(await ask(JSON.parse(message))));
else if (action === "pages")
  for (let number = 0; ; number += 1) {
    const page = await ask<readonly unknown[]>(number);
    if (page.length === 0) break;
    console.log(page.map((item) => JSON.stringify(item)).join("\n"));
  }
else {
  const lines = (await text(process.stdin)).trimEnd().split("\n");
  await sendInLanes(lines.length, IN_FLIGHT, (index) => ask(JSON.parse(lines[index] ?? "")));
  console.log(lines.length);
}
await connection.close();
