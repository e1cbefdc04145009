import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { complaintOf, type ModelRun, missingPrograms, search } from "../../../scripts/spin.ts";
import { describeUnless } from "../../support/optional.ts";

const MODEL = fileURLToPath(new URL("../../../docs/internals/models/strict-names.pml", import.meta.url));
const HOST_MODEL = fileURLToPath(
  new URL("../../../docs/internals/models/embedded-host.pml", import.meta.url),
);
const missing = missingPrograms().join(" and ");
const reason =
  missing === "" ? undefined : `the model checker needs ${missing}. On Debian: apt-get install spin gcc`;

/** Only small models run here. `npm run model` checks the larger ones. */
const SOUND: ModelRun = { name: "sound", define: ["ACQUISITIONS=2"], expected: "holds", isSmall: true };
const BROKEN: ModelRun = {
  name: "broken",
  define: ["ACQUISITIONS=2", "NAIVE_SESSION"],
  expected: "isOnlyHolder",
  isSmall: true,
};
const EARLY_END: ModelRun = { ...BROKEN, define: ["ACQUISITIONS=2", "JUMPS=1", "ONE_RENEWAL_ENDS_GUARD"] };
const SOUND_HOST: ModelRun = { ...SOUND, define: ["QUIET=1", "FRESH=3", "TTL=4"] };
const BROKEN_HOST: ModelRun = { ...BROKEN, define: [...SOUND_HOST.define, "NO_FULL_TTL"] };

describeUnless(reason, "the formal model of lease-backed (strict) names", () => {
  test("the Spin model checker finds no violation in the correct lease model", () => {
    const found = search(MODEL, SOUND);
    expect(found.output).toContain("errors: 0");
    expect(complaintOf(SOUND, found)).toBeUndefined();
  });

  test("the Spin model checker finds two lease holders if a recovering server resumes granting too early", () => {
    expect(complaintOf(EARLY_END, search(MODEL, EARLY_END))).toBeUndefined();
  });

  test("the Spin model checker finds two lease holders if grants and renewals use different quorums", () => {
    const found = search(MODEL, BROKEN, true);
    expect(complaintOf(BROKEN, found)).toBeUndefined();
    expect(found.trace.length).toBe(found.steps - 1);
  });
});

describeUnless(reason, "the formal model of the embedded bus's host", () => {
  test("the Spin model checker finds no violation when the host changes", () => {
    expect(complaintOf(SOUND_HOST, search(HOST_MODEL, SOUND_HOST))).toBeUndefined();
  });

  test("the Spin model checker finds two lease holders if a late handover extends no session", () => {
    const found = search(HOST_MODEL, BROKEN_HOST, true);
    expect(complaintOf(BROKEN_HOST, found)).toBeUndefined();
    expect(found.trace).toContainEqual(expect.stringMatching(/^STORES_CLAIM/));
  });
});
