import { readFileSync } from "node:fs";
import { connect } from "nats";
import { expect, test } from "vitest";
import { createPubSub, natsBus, startNode } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

/** The permissions as docs/nats.md gives them, for a node of this name. */
function permissionsOf(name: string): string {
  const template = /permissions: \{[\s\S]*?\n\}/.exec(readFileSync("docs/nats.md", "utf8"))?.[0] ?? "";
  expect(template).toContain("web-1");
  return template.replaceAll("web-1", name);
}

test("the documented NATS permissions let nodes work, and prevent impersonation", async () => {
  const users = ["web-1", "web-2"].map(
    (name) => `{ user: "${name}", password: "p", ${permissionsOf(name)} }`,
  );
  const server = await NatsServer.start({ config: `authorization: { users: [ ${users.join(", ")} ] }` });
  try {
    const servers = `nats://127.0.0.1:${server.port}`;
    const start = (name: string) =>
      startNode({ cluster: "bound", name, bus: natsBus({ servers, user: name, pass: "p" }) });
    const [first, second] = await Promise.all([start("web-1"), start("web-2")]);
    const answering = first.spawn((message) => message);
    await second.names.register("echo", answering);
    expect(await second.call({ name: "echo" }, "hello")).toBe("hello");
    const received: unknown[] = [];
    const [sender, receiver] = [first, second].map((node) => createPubSub(node, { routing: "bus" }));
    receiver?.subscribe("news", (message) => void received.push(message));
    const matching = receiver?.matching({ prefix: "new" }).messages();
    await second.settled();
    sender?.broadcast("news", "hello");
    expect((await matching?.next())?.value).toEqual({ topic: "news", message: "hello" });
    await eventually(() => received.length > 0);

    // A client with the password of web-2 publishes as web-1, and the server refuses.
    const intruder = await connect({ servers, user: "web-2", pass: "p" });
    const errors: string[] = [];
    void (async () => {
      for await (const status of intruder.status()) errors.push(String(status.data));
    })();
    intruder.publish("rc.x.all.web-1", "forged");
    await intruder.flush();
    await eventually(() => errors.length > 0);
    expect(errors.join()).toContain("PERMISSIONS_VIOLATION");
    await intruder.close();
    await Promise.all([first.stop(), second.stop()]);
  } finally {
    await server[Symbol.asyncDispose]();
  }
});

test("nodes with generated names can share a NATS user whose permissions have a wildcard", async () => {
  const config = `authorization: { users: [ { user: "web", password: "p", ${permissionsOf("*")} } ] }`;
  await using server = await NatsServer.start({ config });
  const bus = () => natsBus({ servers: `nats://127.0.0.1:${server.port}`, user: "web", pass: "p" });
  await using first = await startNode({ cluster: "shared", bus: bus() });
  await using second = await startNode({ cluster: "shared", bus: bus() });
  const echo = first.spawn((message) => message);
  await second.names.register("echo", echo);
  expect(await second.call({ name: "echo" }, "hello")).toBe("hello");
});
