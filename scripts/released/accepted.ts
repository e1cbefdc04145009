/**
 * The commit of the last release, for `test:released` and the tests of mixed clusters. After a release, update it and empty
 * `ACCEPTED`.
 */
export const RELEASE = "380389df";

/**
 * The accepted differences from that release: by file, the difference and the reason. The run prints new entries in this form. A
 * difference that ends in `*` stands for all in its file that begin with that text.
 *
 * Accept one only if no working program can notice it, or if it corrects a wrong result. An entry that no longer occurs, or has
 * no reason, fails the run.
 */
export const ACCEPTED: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "src/bus/embedded/limits.ts": {
    "BROKER_LIMITS.maxPayload was *": "The embedded bus refused messages that limits.messageBytes allows.",
  },
  "test/real/bus/broker.test.ts": {
    "the embedded broker answers invalid input with an error and drops only that client: an oversized payload":
      "The embedded bus now accepts 2 MB.",
  },
  "test/real/addons/http/values.test.ts": {
    'the HTTP service rejects JSON that would lose data when parsed, and says where: "\\ud800"':
      "A lone surrogate is no longer lost, so the message is delivered.",
  },
  "test/real/node/secrets.test.ts": {
    "the validation error for a value that cannot be encoded does not reveal the rejected data":
      "Its only refused value was a string with a lone surrogate.",
    "the validation error for a state's schema does not reveal the rejected data":
      "Its only refused value was a string with a lone surrogate.",
  },
  "test/unit/node/strict/strict-moves.test.ts": {
    "N2: a process that takes its strict name again and again gets messages in order":
      "The check of lease servers shifts the simulated delays. The release misses this share of deliveries on other seeds.",
  },
  "test/unit/features/objects/sends.test.ts": {
    "unrelated calls succeed while sends overload an object twofold":
      "The new warning of an overloaded object comes before that of the first refused send.",
  },
  "test/real/cli/doctor.test.ts": {
    "`doctor` detects that a majority of lease servers lost their data, and explains the fix":
      "The remedy is no longer another namespace.",
  },
};
