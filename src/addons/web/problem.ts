import {
  CallFailedError,
  LimitExceededError,
  NameTakenError,
  NoLeasesError,
  NoQuorumError,
  RollcallError,
} from "../../kernel/errors/errors.ts";
import { definedIn } from "../../kernel/errors/refusal.ts";
import { toJson } from "./json.ts";

/** An error response in the format of RFC 9457. `code` is stable; `detail` is for humans. */
export interface Problem {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly code: string;
  readonly detail: string;
  readonly [member: string]: unknown;
}

/** Status and title of the service's own error codes. All other codes come from the library's errors. */
const SERVICE_PROBLEMS = {
  BAD_JSON: [400, "The body is not valid JSON"],
  BAD_REQUEST: [400, "The request is invalid"],
  UNAUTHENTICATED: [401, "A token is required"],
  FORBIDDEN: [403, "Not allowed"],
  NOT_FOUND: [404, "Not found"],
  NO_SUCH_SESSION: [404, "The session does not exist"],
  NO_SUCH_CALL: [404, "The call is not waiting for an answer"],
  NO_SUCH_MONITOR: [404, "The monitor does not exist"],
  NO_SUCH_SCOPE: [404, "The scope is not available here"],
  NOT_HELD: [404, "The session does not hold this"],
  METHOD_NOT_ALLOWED: [405, "The method is not allowed"],
  BODY_TOO_LARGE: [413, "The body is too large"],
  UNSUPPORTED_MEDIA_TYPE: [415, "The body must be JSON"],
  UPGRADE_REQUIRED: [426, "This address needs a WebSocket"],
  RATE_LIMITED: [429, "Too many requests"],
  DRAINING: [503, "The node is shutting down"],
  INTERNAL: [500, "Internal error"],
} as const satisfies Readonly<Record<string, readonly [number, string]>>;

type ServiceErrorCode = keyof typeof SERVICE_PROBLEMS;

/** Status and title of the library's errors. */
const LIBRARY_PROBLEMS: Readonly<Record<string, readonly [number, string]>> = {
  INVALID_ARGUMENT: [400, "A value is invalid"],
  NO_SUCH_NAME: [404, "No process holds the name"],
  NO_SUCH_PROCESS: [404, "The process does not exist"],
  NOT_HOSTED: [404, "No node hosts the object type"],
  NAME_TAKEN: [409, "The name is taken"],
  NOT_LOCAL: [409, "The process is on another node"],
  LEASE_LOST: [409, "The lease was lost"],
  LIMIT_EXCEEDED: [429, "A limit was reached"],
  NO_LEASES: [501, "This node has no lease servers"],
  NOT_SUPPORTED: [501, "The store or a host cannot do this"],
  CALL_FAILED: [502, "The called process failed"],
  OBJECT_MOVED: [503, "The object moved during the call"],
  CALL_CIRCLE: [508, "The call would wait for itself"],
  NODE_DOWN: [503, "The node is down or shutting down"],
  NO_QUORUM: [503, "Not enough lease servers are available"],
  LEASE_MISMATCH: [503, "Another node uses other lease servers"],
  INDETERMINATE: [503, "The holder cannot be determined now"],
  BUS_CLOSED: [503, "The node is shutting down"],
  TIMEOUT: [504, "The request timed out"],
};

/** A message for the server's operator. The library's own message is written for programmers. */
const NO_LEASES =
  "Strict names need lease servers. Start the server with REDIS_URLS, with ROLLCALL_LEASES=jetstream and NATS_URL, or with ROLLCALL_LEASES=postgres and DATABASE_URL.";
/** Size limits, which the request would exceed again if it were retried. */
const SIZE_LIMITS = new Set([
  "messageBytes",
  "metadataBytes",
  "inputBytes",
  "importMemoryBytes",
  "max_payload",
]);
const TYPE_URN_PREFIX = "urn:rollcall:problem:";

/** An error that originates in the HTTP service or the NATS bridge rather than in the library. */
export class ServiceError extends Error {
  readonly code: ServiceErrorCode;
  /** Extra fields of the problem response. */
  readonly members: Readonly<Record<string, unknown>>;

  constructor(code: ServiceErrorCode, detail: string, members: Readonly<Record<string, unknown>> = {}) {
    super(detail);
    this.name = "ServiceError";
    this.code = code;
    this.members = members;
  }
}

/** Converts an error to a problem response. Returns undefined if the error is not meant for clients and must be logged instead. */
export function problemOf(error: unknown): Problem | undefined {
  if (error instanceof ServiceError)
    return problem(error.code, SERVICE_PROBLEMS[error.code], error.message, error.members);
  if (!(error instanceof RollcallError)) return undefined;
  const known = LIBRARY_PROBLEMS[error.code];
  if (known === undefined) return undefined;
  const [status, title] = known;
  if (error instanceof NoLeasesError) return problem(error.code, known, NO_LEASES);
  const isTooLarge = error instanceof LimitExceededError && SIZE_LIMITS.has(error.limit);
  const { outcome } = error;
  const members = { ...extraFieldsOf(error), ...(outcome === undefined ? {} : { outcome }) };
  return problem(error.code, [isTooLarge ? 413 : status, title], error.message, members);
}

export const INTERNAL_PROBLEM: Problem = problem(
  "INTERNAL",
  SERVICE_PROBLEMS.INTERNAL,
  "The server failed. Its log says why.",
);

function problem(
  code: string,
  [status, title]: readonly [number, string],
  detail: string,
  members: Readonly<Record<string, unknown>> = {},
): Problem {
  return { type: `${TYPE_URN_PREFIX}${code}`, title, status, code, detail, ...members };
}

function extraFieldsOf(error: RollcallError): Readonly<Record<string, unknown>> {
  if (error instanceof NameTakenError) return { holder: error.holder };
  if (error instanceof LimitExceededError) return { limit: error.limit, allowed: error.allowed };
  if (error instanceof CallFailedError && error.cause instanceof Error) {
    const { code, name } = error.cause as Error & { readonly code?: unknown };
    const data = definedIn(error)?.data;
    if (data !== undefined) return { cause: { name, code, data: toJson(data) } };
    return { cause: typeof code === "string" ? { name, code } : { name } };
  }
  if (error instanceof NoQuorumError) {
    const { keptOut, needed, reached } = error;
    return { reached, needed, keptOut };
  }
  return {};
}
