/** Parses the reply to `INFO` into its `field:value` pairs. */
export function parseInfo(info: string): ReadonlyMap<string, string> {
  return new Map(Array.from(info.matchAll(/^(\w+):(.*)$/gm), ([, field = "", value = ""]) => [field, value]));
}
