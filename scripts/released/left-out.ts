/** The release's test files that say nothing about this build: by reason, path prefixes in `test/`. */
const FILES: Readonly<Record<string, readonly string[]>> = {
  "they check the repository's text and layout": ["style/", "unit/guarantees-covered."],
  "they test the release's scripts and test helpers": [
    "real/tools/model.",
    "real/tools/project-commands.",
    "real/tools/test-target.",
    "real/types/api-report.",
    "unit/build-replacement.",
    "unit/count.",
    "unit/model.",
    "unit/name-history.",
    "unit/released-",
  ],
  "they test the benchmarks": ["real/tools/bench", "unit/bench/"],
  "they test the simulator's own checks, or patch the release's source text": ["unit/sim/"],
  "they compare dist/ with build/, which here also has the release's modules": ["real/package/bundle."],
  "they install Next.js": ["next/"],
};

export const LEFT_OUT_TITLES = [
  // These compare the release's docs or programs with today's sources, so any addition or rewording would fail them.
  "the API reference covers every",
  "the troubleshooting page lists every error code",
  "the troubleshooting page quotes warnings",
  "every sub-path of the package is imported",
  "observability.md lists exactly the metrics",
  // It compares src/ with build/, which here also has the exports that only the release had.
  "compiling the TypeScript sources introduces no unexpected identifiers",
  // These import internal modules from build/ by their paths.
  "minifying renames no class",
  "Redis replies are recognized in a minified bundle",
];

export function whyLeftOut(file: string): string | undefined {
  return Object.keys(FILES).find((why) => FILES[why]?.some((prefix) => file.startsWith(`test/${prefix}`)));
}
