/** The server closes a connection that sends a longer event name. */
const EVENT_BYTES = 255;

export const bytesOf = (text: string): number => new TextEncoder().encode(text).length;

/** Returns why the server would not accept a frame of this size, or undefined if it would. */
export function frameProblem(
  limits: Readonly<Record<"frameBytes" | "joinBytes" | "payloadDepth", number>> | undefined,
  event: string,
  payload: object,
  bytes: number,
): string | undefined {
  if (typeof event !== "string" || bytesOf(event) > EVENT_BYTES)
    return `The event must be a string of at most ${EVENT_BYTES} bytes.`;
  if (!limits) return undefined;
  const what = event === "phx_join" ? "join" : "input";
  const limit = what === "join" && limits.joinBytes <= limits.frameBytes ? "joinBytes" : "frameBytes";
  if (bytes > limits[limit])
    return `The ${what} is too large: ${bytes} bytes (limits.${limit} is ${limits[limit]}).`;
  if (isDeeper(payload, limits.payloadDepth))
    return `The ${what} is nested too deeply (limits.payloadDepth is ${limits.payloadDepth}).`;
  return undefined;
}

function isDeeper(value: unknown, depth: number): boolean {
  if (typeof value !== "object" || value === null) return false;
  return depth === 0 || Object.values(value).some((part) => isDeeper(part, depth - 1));
}
