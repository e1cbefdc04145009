import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { cpus, loadavg, release, type } from "node:os";
import { HAS_ERLANG } from "../baselines/erlang.ts";

/** What a figure must not be read without. */
export interface MachineFacts {
  /** The version that is measured. */
  readonly rollcall: string;
  readonly cores: number;
  readonly processor: string;
  readonly system: string;
  readonly node: string;
  readonly natsServer: string;
  /** The release of OTP. Null: it is not installed. */
  readonly erlang: string | null;
  /** Of the last 1, 5 and 15 minutes: far above the cores, when others are at work too. */
  readonly loadAverage: readonly number[];
}

export function machineFacts(): MachineFacts {
  const processors = cpus();
  return {
    rollcall: rollcallVersion(),
    cores: processors.length,
    processor: processors[0]?.model ?? "unknown",
    system: `${type()} ${release()}`,
    node: process.version,
    natsServer: natsServerVersion(),
    erlang: HAS_ERLANG ? erlangRelease() : null,
    loadAverage: loadavg().map((load) => Math.round(load * 100) / 100),
  };
}

export function rollcallVersion(): string {
  return JSON.parse(readFileSync(new URL("../../package.json", import.meta.url), "utf8")).version;
}

function erlangRelease(): string {
  const words = ["-noshell", "-eval", "io:put_chars(erlang:system_info(otp_release)), halt()."];
  return spawnSync("erl", words, { encoding: "utf8" }).stdout;
}

function natsServerVersion(): string {
  const { stdout, error } = spawnSync("nats-server", ["--version"], { encoding: "utf8" });
  if (error !== undefined) throw new Error("nats-server is not on the PATH", { cause: error });
  return stdout.trim().replace(/^nats-server: /, "");
}
