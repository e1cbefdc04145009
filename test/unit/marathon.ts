/** Multiplies the seeds and runs of randomised tests: `MARATHON=10 npx vitest run --project unit`. */
const TIMES = Number(process.env["MARATHON"] ?? 1);

export function repeated(count: number): number {
  return count * TIMES;
}
