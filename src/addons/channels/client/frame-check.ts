/** Room for the two references of a frame, which are not known before it is sent. */
const REF = "0".repeat(9);
/** The server closes a connection that sends a longer event name. */
const EVENT_BYTES = 255;

const bytesOf = (text: string): number => new TextEncoder().encode(text).length;

export function frameBytes(topic: string, event: string, payload: object): number {
  return bytesOf(JSON.stringify([REF, REF, topic, event, payload]));
}

/** Returns why the server would not accept a frame of this size, or undefined if it would. */
export function frameProblem(
  limits: Readonly<Record<"frameBytes" | "joinBytes" | "payloadDepth", number>> | undefined,
  event: string,
  payload: object,
  bytes: number,
): string | undefined {
  if (typeof event !== "string" || bytesOf(event) > EVENT_BYTES)
    return `The event must be a string of at most ${EVENT_BYTES} bytes.`;
  if (limits === undefined) return undefined;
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
