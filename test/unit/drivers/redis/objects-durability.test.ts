import { expect, test } from "vitest";
import { Durability } from "../../../../src/drivers/redis/objects/durability.ts";
import { RedisFailure } from "../../../../src/drivers/redis/objects/failure.ts";

const REQUEST = { timeoutMs: 1_000 };
const ALWAYS = ["appendfsync", "always"];
const FORBIDDEN = new RedisFailure("forbidden", "NOPERM");
const ALONE = "role:master";
const WITH_REPLICA = "role:master\nslave0:ip=127.0.0.1,port=1,state=online,offset=7,lag=0";

/** The server gives these replies in turn. */
function script(...replies: unknown[]) {
  const sent: string[] = [];
  const command = async (_request: unknown, name: string) => {
    const reply = replies[sent.push(name) - 1];
    if (reply instanceof Error) throw reply;
    return reply;
  };
  const access = { label: "a:6379", warn: () => undefined };
  const durability = new Durability({ command }, { access, mayLoseStates: false, replicas: 0 });
  return { confirm: () => durability.confirm(REQUEST), sent };
}

test("concurrent Redis writes share one wait for the replica", async () => {
  const { confirm, sent } = script(ALWAYS, WITH_REPLICA, 1);
  await Promise.all([confirm(), confirm(), confirm()]);
  expect(sent).toEqual(["CONFIG", "INFO", "WAIT"]);
});

test("a Redis replica that has left is waited for only once", async () => {
  const { confirm, sent } = script(ALWAYS, WITH_REPLICA, 1, 0, ALONE, ALONE);
  for (let count = 0; count < 3; count += 1) await confirm();
  expect(sent.slice(3)).toEqual(["WAIT", "INFO", "INFO"]);
});

test("a Redis server that became a replica confirms no write", async () => {
  await expect(script(ALWAYS, "role:slave").confirm()).rejects.toThrow("has become a replica");
});

test("a write fails if WAITAOF does not find it on disk", async () => {
  await expect(script(FORBIDDEN, [0, 0]).confirm()).rejects.toThrow("set `appendfsync always`");
});

test("without CONFIG and WAITAOF, a write waits until Redis has written its log", async () => {
  const log = (file: number, buffer: number) => `aof_current_size:${file}\naof_buffer_length:${buffer}`;
  const { confirm, sent } = script(
    FORBIDDEN,
    FORBIDDEN,
    log(5, 3),
    log(5, 4),
    log(9, 1),
    ALONE,
    log(9, 0),
    ALONE,
  );
  await confirm();
  expect(sent.join(" ")).toBe("CONFIG WAITAOF INFO INFO INFO INFO");
  await confirm();
  expect(sent.slice(6)).toEqual(["INFO", "INFO"]);
});
