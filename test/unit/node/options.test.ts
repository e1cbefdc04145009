import { describe, expect, test } from "vitest";
import { InvalidArgumentError } from "../../../src/kernel/errors/errors.ts";
import { parseOptions } from "../../../src/node/options.ts";
import { defaultResolver } from "../../../src/resolve/resolvers.ts";

const refused = (options: unknown): InvalidArgumentError => {
  try {
    parseOptions(options);
  } catch (error) {
    if (error instanceof InvalidArgumentError) return error;
    throw error;
  }
  throw new Error("it was accepted");
};

test("a misspelled option is reported as unknown, not as a missing required option", () => {
  expect(refused({ clustr: "shop" }).message).toMatch(/^Unknown option "clustr" for startNode\(\)/);
});

describe("defaults", () => {
  test("default options match the documentation", () => {
    const settings = parseOptions({ cluster: "c" });
    expect(settings).toMatchObject({
      cluster: "c",
      name: undefined,
      bus: undefined,
      secrets: [],
      resolve: defaultResolver,
    });
    expect(settings.failureDetection).toEqual({
      heartbeatMs: 1_000,
      suspectAfterMs: 3_000,
      deadAfterMs: 8_000,
      probeEveryMs: 100,
      disconnectGraceMs: 750,
      busGraceMs: 10_000,
      arbiterTimeoutMs: 3_000,
      discoveryMs: 300,
    });
    expect(settings.limits).toMatchObject({
      metadataBytes: 8_192,
      messageBytes: 524_288,
      namesPerNode: 1_000_000,
      mailbox: 10_000,
      outboundBytes: 67_108_864,
      watchQueue: 10_000,
      callMs: 5_000,
      registerMs: 10_000,
      resolverMs: 5_000,
    });
  });

  test("default timeouts scale with the configured failure detection settings", () => {
    const times = parseOptions({
      cluster: "c",
      failureDetection: { suspectAfterMs: 6_000 },
    }).failureDetection;
    expect(times).toMatchObject({ arbiterTimeoutMs: 6_000, deadAfterMs: 16_000 });
    const slow = parseOptions({ cluster: "c", failureDetection: { heartbeatMs: 5_000 } }).failureDetection;
    expect(slow).toMatchObject({ suspectAfterMs: 15_000, deadAfterMs: 40_000 });
    expect(
      parseOptions({ cluster: "c", limits: undefined, failureDetection: undefined, secret: undefined }),
    ).toBeDefined();
  });

  test("a single cluster secret is treated as a list with one secret", () => {
    expect(parseOptions({ cluster: "c", secret: "long enough" }).secrets).toEqual(["long enough"]);
    expect(parseOptions({ cluster: "c", secret: ["long enough", "old enough"] }).secrets).toHaveLength(2);
  });
});

describe("invalid options", () => {
  const cases: readonly [label: string, options: unknown, path: string, expected: RegExp][] = [
    ["missing node options", undefined, "options", /an object/],
    ["a missing cluster name", {}, "cluster", /a non-empty string of at most 512 bytes/],
    ["an empty cluster name", { cluster: "" }, "cluster", /cluster is ""\. It must be a non-empty string/],
    ["a node name with a space", { cluster: "c", name: "a b" }, "name", /letters, digits/],
    ["a bus option given as a URL string", { cluster: "c", bus: "nats://x" }, "bus", /natsBus\(\)/],
    [
      "a clash resolver that is not a function",
      { cluster: "c", resolve: "keepOldest" },
      "resolve",
      /a function/,
    ],
    [
      "a logger that is a plain function",
      { cluster: "c", logger: console.log },
      "logger",
      /debug, info, warn and error/,
    ],
    ["a signal option that is not an AbortSignal", { cluster: "c", signal: {} }, "signal", /an AbortSignal/],
    ["a limits option that is not an object", { cluster: "c", limits: 5 }, "limits", /an object/],
    [
      "a call timeout given as a string",
      { cluster: "c", limits: { callMs: "5s" } },
      "limits.callMs",
      /"5s"\. It must be a whole number of milliseconds from 1/,
    ],
    [
      "a fractional call timeout",
      { cluster: "c", limits: { callMs: 1.5 } },
      "limits.callMs",
      /1.5\. It must be a whole number of milliseconds/,
    ],
    [
      "a mailbox limit of zero",
      { cluster: "c", limits: { mailbox: 0 } },
      "limits.mailbox",
      /a whole number of messages from 1/,
    ],
    [
      "a misspelled limit name",
      { cluster: "c", limits: { mailBox: 1 } },
      "limits.mailBox",
      /^Unknown option "limits\.\w+" for startNode\(\)\. Known options: metadataBytes, .*mailbox/,
    ],
    [
      "a misspelled top-level option",
      { cluster: "c", clustr: 1 },
      "clustr",
      /^Unknown option "clustr" for startNode\(\)\. Known options: cluster, name, bus/,
    ],
    [
      "a misspelled failure detection option",
      { cluster: "c", failureDetection: { heartbeat: 1 } },
      "failureDetection.heartbeat",
      /Known options: heartbeatMs/,
    ],
    [
      "an arbiterTimeoutMs below suspectAfterMs",
      { cluster: "c", failureDetection: { arbiterTimeoutMs: 2_000 } },
      "failureDetection.arbiterTimeoutMs",
      /2000\. It must be at least 3000 \(the value of suspectAfterMs\)/,
    ],
    [
      "a deadAfterMs below suspectAfterMs",
      { cluster: "c", failureDetection: { deadAfterMs: 2_000 } },
      "failureDetection.deadAfterMs",
      /more than suspectAfterMs/,
    ],
    [
      "a suspectAfterMs below two heartbeat intervals",
      { cluster: "c", failureDetection: { suspectAfterMs: 1_500 } },
      "failureDetection.suspectAfterMs",
      /twice heartbeatMs/,
    ],
  ];

  test.each(cases)("the error for %s says what is allowed", (_label, options, path, expected) => {
    const error = refused(options);
    expect(error.path).toBe(path);
    expect(error.message).toMatch(expected);
    expect(error.code).toBe("INVALID_ARGUMENT");
  });

  test("option errors never show a secret", () => {
    for (const secret of ["short", ["long enough", "short"], [], 5]) {
      const error = refused({ cluster: "c", secret });
      expect(error.path).toBe("secret");
      expect(`${error.message} ${JSON.stringify(error.value)}`).not.toContain("short");
    }
  });
});
