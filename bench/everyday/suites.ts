import type { Suite } from "./suite.ts";
import { channels } from "./suites/channels.ts";
import { command } from "./suites/command.ts";
import { groups } from "./suites/groups.ts";
import { http, monitoring } from "./suites/http.ts";
import { locks } from "./suites/locks.ts";
import { messages } from "./suites/messages.ts";
import { names } from "./suites/names.ts";
import { objects } from "./suites/objects.ts";
import { presence } from "./suites/presence.ts";
import { states } from "./suites/states.ts";

/** `locks` is last, because new Redis servers grant nothing at first. */
export const SUITES: readonly Suite[] = [
  names,
  groups,
  presence,
  messages,
  objects,
  states,
  http,
  monitoring,
  channels,
  command,
  locks,
];
