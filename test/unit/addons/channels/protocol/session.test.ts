import { beforeEach, describe, expect, test } from "vitest";
import type { ClientMessage } from "../../../../../src/addons/channels/protocol/messages.ts";
import { ChannelSession, type SessionEffect } from "../../../../../src/addons/channels/protocol/session.ts";

function message(
  event: string,
  { joinRef = "1", ref = "1", topic = "room", payload = {} }: Partial<ClientMessage> = {},
): ClientMessage {
  // So a session's `paramsBytes` is the number of joins that it keeps.
  return { joinRef, ref, topic, event, payload, paramsBytes: 1 };
}

describe("a session", () => {
  let session: ChannelSession;

  beforeEach(() => {
    session = new ChannelSession({ channels: 2, isRoutable: (topic) => topic !== "nowhere" });
  });

  const receive = (event: string, fields: Partial<ClientMessage> = {}): readonly SessionEffect[] =>
    session.step({ kind: "received", message: message(event, fields) });
  const join = (joinRef: string, topic = "room") => receive("phx_join", { joinRef, ref: joinRef, topic });
  const admit = (topic = "room") => session.step({ kind: "admitted", topic });
  const end = (topic = "room", crashed = false) => session.step({ kind: "ended", topic, crashed });
  const answer = (ref: string) =>
    session.step({ kind: "replied", topic: "room", ref, reply: { status: "ok", json: "{}" } });

  const start = (joinRef: string, topic = "room") => ({
    kind: "start",
    message: message("phx_join", { joinRef, ref: joinRef, topic }),
  });
  const STOP = { kind: "stop", topic: "room" };
  const UNMATCHED = { kind: "count", refusal: "topic" };
  const reply = (
    joinRef: string | null,
    ref: string | null,
    status: string,
    response: object,
    topic = "room",
  ) => ({
    kind: "send",
    message: { kind: "reply", joinRef, ref, topic, status, json: JSON.stringify(response) },
  });
  const closed = (joinRef: string | null, topic = "room") => ({
    kind: "send",
    message: { kind: "closed", joinRef, topic },
  });

  test("the channel server answers a client's heartbeat with the same message reference", () => {
    expect(receive("heartbeat", { joinRef: "9", ref: "7", topic: "phoenix" })).toEqual([
      reply(null, "7", "ok", {}, "phoenix"),
    ]);
  });

  test("a channel session answers a join request once the channel has admitted the client", () => {
    expect(join("1")).toEqual([start("1")]);
    expect(admit()).toEqual([reply("1", "1", "ok", {})]);
    expect(admit()).toEqual([]);
  });

  test("the channel server keeps no state for a refused join", () => {
    join("1");
    expect(session.step({ kind: "refused", topic: "room", reason: "no" })).toEqual([
      reply("1", "1", "error", { reason: "no" }),
    ]);
    expect([end(), session.paramsBytes]).toEqual([[], 0]);
  });

  test("a client's events are forwarded to a channel while its join is still running", () => {
    join("1");
    expect(receive("e", { ref: "2" })).toEqual([{ kind: "handle", message: message("e", { ref: "2" }) }]);
  });

  test("a client's leave request is answered only after the channel has handled its earlier events", () => {
    join("1");
    admit();
    expect(receive("phx_leave", { ref: "3" })).toEqual([STOP]);
    expect(receive("e", { ref: "4" })).toEqual([
      reply("1", "4", "error", { reason: "unmatched topic" }),
      UNMATCHED,
    ]);
    expect(receive("phx_leave", { ref: "5" })).toEqual([reply("1", "5", "ok", {})]);
    expect(answer("2")).toEqual([reply("1", "2", "ok", {})]);
    expect(end()).toEqual([reply("1", "3", "ok", {}), closed("1")]);
    expect(session.paramsBytes).toBe(0);
  });

  test("when a client rejoins a topic several times, only the latest join starts a channel", () => {
    join("1");
    admit();
    expect(join("2")).toEqual([closed("1"), STOP]);
    expect(receive("e", { joinRef: "1", ref: "9" })).toEqual([]);
    expect(receive("e", { joinRef: "2", ref: "9" })).toEqual([
      reply("2", "9", "error", { reason: "unmatched topic" }),
      UNMATCHED,
    ]);
    // The superseded join is answered with a close.
    expect(join("3")).toEqual([closed("2")]);
    expect(end()).toEqual([start("3")]);
    expect(admit()).toEqual([reply("3", "3", "ok", {})]);
  });

  test("a client can rejoin a topic whose previous channel was leaving, still joining, or crashed", () => {
    join("1");
    receive("phx_leave", { ref: "2" });
    expect(join("3")).toEqual([]);
    expect(admit()).toEqual([]);
    expect(end()).toEqual([reply("1", "2", "ok", {}), closed("1"), start("3")]);
    expect(join("4")).toEqual([closed("3"), STOP]);
    expect(end("room", true)).toEqual([start("4")]);
  });

  test("leaving a channel cancels the client's queued join request", () => {
    join("1");
    admit();
    join("2");
    expect(receive("phx_leave", { joinRef: "2", ref: "3" })).toEqual([
      reply("2", "3", "ok", {}),
      closed("2"),
    ]);
    expect(end()).toEqual([]);
    expect(session.paramsBytes).toBe(0);
  });

  test("a channel session ignores a leave request that refers to an earlier join", () => {
    join("2");
    admit();
    expect(receive("phx_leave", { joinRef: "1", ref: "3" })).toEqual([]);
    expect(session.paramsBytes).toBe(1);
  });

  test("a session notifies the client once when a channel crashes or closes", () => {
    join("1");
    admit();
    expect(end("room", true)).toEqual([
      { kind: "send", message: { kind: "crashed", joinRef: "1", topic: "room" } },
    ]);
    expect(end("room", true)).toEqual([]);
    join("2");
    admit();
    expect(end()).toEqual([closed("2")]);
    expect(answer("1")).toEqual([]);
  });

  test("channels that are still closing count toward a connection's channel limit", () => {
    join("1", "a");
    join("2", "b");
    const tooMany = [
      reply("3", "3", "error", { reason: "too many channels joined" }, "c"),
      { kind: "count", refusal: "channels" },
    ];
    expect(join("3", "c")).toEqual(tooMany);
    receive("phx_leave", { joinRef: "1", ref: "4", topic: "a" });
    expect(join("3", "c")).toEqual(tooMany);
    end("a");
    expect(join("3", "c")).toEqual([start("3", "c")]);
  });

  test("the channel server answers an event for a topic that the client has not joined with an error", () => {
    const unmatched = { reason: "unmatched topic" };
    expect(receive("phx_join", { topic: "nowhere", joinRef: null })).toEqual([
      reply(null, "1", "error", unmatched, "nowhere"),
      UNMATCHED,
    ]);
    expect(receive("e", { topic: "room" })).toEqual([reply("1", "1", "error", unmatched), UNMATCHED]);
    expect(receive("phx_leave", { topic: "nowhere" })).toEqual([reply("1", "1", "ok", {}, "nowhere")]);
  });

  test("a closed session stops its channels, starts no new ones, and sends nothing", () => {
    join("1");
    join("2", "other");
    receive("phx_join", { joinRef: "3", topic: "other" });
    expect(session.step({ kind: "closed" })).toEqual([STOP]);
    expect(join("4", "third")).toEqual([]);
    expect([...end("room", true), ...end("other")]).toEqual([]);
    expect(session.paramsBytes).toBe(0);
  });
});
