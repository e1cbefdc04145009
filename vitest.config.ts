import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { fileURLToPath } from "node:url";
import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { SkippedReporter } from "./scripts/skipped.ts";
import { TEST_PATH } from "./scripts/test-needs.ts";
import { projectOf } from "./scripts/test-suites.ts";
import { ENTRY_POINTS, useBuild } from "./scripts/test-target.ts";
import { TEST_WORKER_FLAGS } from "./test/support/processes/node-flags.ts";

// The `unit` project needs only Node.js. The `real` project starts servers and OS processes.
const unit = ["test/unit/**/*.test.ts", "test/style/**/*.test.ts"];

/** What `scripts/test.ts` has selected. Without it, Vitest finds all tests. */
const { TEST_PLAN } = process.env;
const plan: { files?: string[]; timeoutMs?: number } = TEST_PLAN
  ? JSON.parse(readFileSync(TEST_PLAN, "utf8"))
  : {};
const planned = (project: string) => plan.files?.filter((file) => projectOf(file) === project);

/**
 * Test files that take 30 s or more start first, so that none runs alone at the end. Files that mostly wait, for an
 * election or a lease expiry, alternate with CPU-heavy files to keep all CPUs busy.
 */
const MOSTLY_WAITING = [
  "real/addons/nats/bridge.",
  "real/drivers/s3/contract",
  "real/drivers/jetstream/faults",
  "real/strict/strict-",
  "real/cli/register-strict",
  "real/cli/doctor",
  "real/lease/",
  "real/drivers/jetstream/",
  "real/drivers/redis/leases-",
  "real/addons/http/restarts",
  "real/node/bus-partition",
  "real/guarantees/",
];
const CPU_HEAVY = [
  "real/examples/talk-page",
  "real/docs/printed-programs",
  "sim/seeds",
  "real/tools/sim",
  "real/tools/bench",
  "real/package/package",
  "real/tools/demo",
  "real/features/objects/",
  "real/drivers/",
  "real/cli/",
  "real/examples/ap-and-cp",
  "real/examples/todo-lists",
  "real/node/changed-intrinsics",
];

/**
 * Slow unit tests. In a run of both projects they follow all files of `real`, because vitest replaces a worker whenever
 * the project changes. `scripts/test.ts` runs the projects side by side.
 */
const LONG_UNIT = [
  // The garbage collections of these five are quick only while the heap of the worker is small.
  "unit/kernel/collections/hash-table",
  "unit/kernel/collections/bounded-queue",
  "unit/kernel/validation/text",
  "unit/garbage-collection",
  "unit/features/hot-reload",
  "unit/sim/",
  "unit/features/objects/host/store/store-overload",
  "unit/features/objects/host/shards/moving",
  "unit/features/objects/host/shards/drain-shards",
  "unit/features/objects/eviction/memory",
  "unit/features/objects/states/states",
  "unit/features/objects/eviction/eviction",
  "unit/node/overload/load-shedding",
  "unit/monitor/detection",
  "style/rules",
];

class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const left = new Set(await super.sort(files));
    const take = (part: string): TestSpecification[] => {
      const found = [...left].filter(({ moduleId }) => moduleId.includes(`/test/${part}`));
      for (const file of found) left.delete(file);
      return found;
    };
    const waiting = MOSTLY_WAITING.flatMap(take);
    const working = CPU_HEAVY.flatMap(take);
    const rounds = Math.max(waiting.length, working.length);
    const long = Array.from({ length: rounds }, (_, index) => [waiting[index], working[index]]).flat();
    return [
      ...long.filter((file) => file !== undefined),
      ...take("real/"),
      ...LONG_UNIT.flatMap(take),
      ...left,
    ];
  }
}

const ROOT = fileURLToPath(new URL(".", import.meta.url));

/** Examples import the package by its name. `useBuild` then treats that like any import of an entry point's source. */
const resolve = {
  alias: [...ENTRY_POINTS].map(([name, replacement]) => ({ find: new RegExp(`^${name}$`), replacement })),
};

const BUILT_FILES = new RegExp(`^${ROOT.replaceAll(/[^\w/]/g, "\\$&")}(build|dist)/`);
const MUTANT_BUNDLES = /\/rollcall-mutants-[^/]+\/[^/]+\.mjs$/;

/** Node.js loads these files itself, which saves their transformation and the module runner's indirect calls. */
const server = { deps: { external: [BUILT_FILES, MUTANT_BUNDLES] } };

const setupFiles = ["test/support/memory/leak-hooks.ts", "test/support/property-seed.ts"];

/** These timeouts only stop hanging tests. They are far above the time that any test takes on a busy machine. */
const TIMEOUTS = { testTimeout: plan.timeoutMs ?? 600_000, hookTimeout: plan.timeoutMs ?? 600_000 };

export default defineConfig({
  test: {
    reporters: ["default", new SkippedReporter()],
    sequence: { sequencer: LongestFirst },
    // Many tests wait most of the time: for an election, or for a lease to run out. With still more workers, the programs that
    // they start run so slowly that default timeouts expire.
    maxWorkers: Math.ceil(1.5 * availableParallelism()),
    projects: [
      {
        resolve,
        plugins: [useBuild],
        test: {
          server,
          setupFiles,
          name: "unit",
          include: planned("unit") ?? unit,
          pool: "forks",
          execArgv: [...TEST_WORKER_FLAGS],
          // Reloading the library for each file would take longer than the tests, and its modules have no global state.
          isolate: false,
          ...TIMEOUTS,
        },
      },
      {
        resolve,
        plugins: [useBuild],
        test: {
          server,
          setupFiles,
          name: "real",
          include: planned("real") ?? ["test/**/*.test.ts"],
          // Next.js takes about 400 MB, so only `npm run test:next` runs its tests.
          exclude: process.env["NEXT_VERSION"] === undefined ? [...unit, "test/next/**"] : unit,
          globalSetup: "test/programs/setup.ts",
          pool: "forks",
          execArgv: [...TEST_WORKER_FLAGS],
          isolate: false,
          env: {
            PATH: TEST_PATH,
            // Each Node.js process would spend 70 ms parsing the extra CA certificates at startup. Tests use their own
            // certificates.
            NODE_EXTRA_CA_CERTS: "",
          },
          ...TIMEOUTS,
        },
      },
    ],
  },
});
