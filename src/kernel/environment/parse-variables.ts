import { z } from "zod";
import { invalidSetting } from "../errors/errors.ts";

export const wholeNumber = (min: number, max: number) =>
  z
    .string()
    .regex(/^\d+$/)
    .transform(Number)
    .refine((value) => value >= min && value <= max);

/** Returns the value of an environment variable, or of the command-line flag that overrides it. */
export type ReadValue = (name: string) => string | undefined;

/**
 * @param expectation describes the valid values of each variable, for error messages
 * @throws InvalidArgumentError for the first invalid variable
 */
export function parseVariables<T>(
  variables: z.ZodType<T>,
  expectation: Readonly<Record<string, string>>,
  read: ReadValue,
): T {
  const result = variables.safeParse(
    Object.fromEntries(Object.keys(expectation).map((name) => [name, read(name)])),
  );
  if (result.success) return result.data;
  const name = String(result.error.issues[0]?.path[0]);
  throw invalidSetting(name, read(name), expectation[name] ?? "");
}
