// Adds up the reports of test runs for CI, where a skipped test is a failure. Ends with "N passed, N failed".
import { readReport, summarize } from "./count.ts";

const { hasPassed, lines } = summarize(process.argv.slice(2).map(readReport), { failsOnSkip: true });
console.log(lines.join("\n"));
process.exitCode = hasPassed ? 0 : 1;
