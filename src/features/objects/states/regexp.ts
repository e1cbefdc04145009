import type { StepCounter, Steps } from "./steps.ts";

// V8 parses a pattern in one piece. The longest that a state can hold takes it seconds and gigabytes, and so does a much shorter
// one that is made of Unicode sets such as `\p{RGI_Emoji}`.

/** Costs are in parts of a value. A character costs one. */
const MAX_PARSE_COST = 262_144;
const UNICODE_SET_COST = 2_048;
/** Classes are costly only if V8 has to add the other case of each character. */
const UNICODE_SET = { exact: /\\[pP]/, ignoringCase: /\\[pPwW]|\[/ } as const;

/**
 * Returns the source and flags to store, or undefined if they are invalid. Of a pattern that is too costly to parse, only the
 * flags and brackets are checked.
 */
export function* checkRegExp(
  source: string,
  flags: string,
  steps: StepCounter,
): Steps<readonly [source: string, flags: string] | undefined> {
  const ignoresCase = flags.includes("i") || /\(\?[ms]{0,2}i/.test(source);
  const set = ignoresCase ? UNICODE_SET.ignoringCase : UNICODE_SET.exact;
  const sets = /[uv]/.test(flags) ? source.split(set, MAX_PARSE_COST / UNICODE_SET_COST + 1).length - 1 : 0;
  const cost = source.length + sets * UNICODE_SET_COST;
  if (steps.isDue(cost)) yield;
  let parsed: RegExp;
  try {
    parsed = new RegExp(cost > MAX_PARSE_COST ? "" : source, flags);
  } catch {
    return undefined;
  }
  if (cost <= MAX_PARSE_COST) return [parsed.source, parsed.flags];
  return (yield* isBalanced(source, flags.includes("v"), steps)) ? [source, parsed.flags] : undefined;
}

function* isBalanced(source: string, classesNest: boolean, steps: StepCounter): Steps<boolean> {
  let groups = 0;
  let classes = 0;
  let at = 0;
  for (; at < source.length && groups >= 0; at += 1) {
    const character = source[at];
    if (character === "\\") at += 1;
    else if (character === "[" && (classes === 0 || classesNest)) classes += 1;
    else if (classes > 0) classes -= character === "]" ? 1 : 0;
    else if (character === "(") groups += 1;
    else if (character === ")") groups -= 1;
    if (steps.isDue(1 / 16)) yield;
  }
  return at === source.length && groups === 0 && classes === 0;
}
