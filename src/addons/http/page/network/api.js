/** A request that the service refused, or that did not reach it. `status` is 0 in the latter case. */
export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** A connection to a dead server does not close by itself. */
const TIMEOUT_MS = 30_000;

/** @type {string | undefined} */
let accessToken;

/** @param {string | undefined} token */
export function useToken(token) {
  accessToken = token;
}

export function currentToken() {
  return accessToken;
}

/**
 * @param {string} url
 * @param {{ method?: string, signal?: AbortSignal }} [options]
 * @returns {Promise<any>}
 * @throws {ApiError}
 */
export async function requestJson(url, { method = "GET", signal } = {}) {
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  /** @type {Record<string, string>} */
  const headers = accessToken === undefined ? {} : { authorization: `Bearer ${accessToken}` };
  try {
    const response = await fetch(url, {
      method,
      cache: "no-store",
      headers,
      signal: signal === undefined ? timeout : AbortSignal.any([signal, timeout]),
    });
    if (response.ok) return await response.json();
    const problem = await response.json().catch(() => ({}));
    throw new ApiError(
      response.status,
      String(problem.detail ?? `The server answered with status ${response.status}.`),
    );
  } catch (error) {
    throw error instanceof ApiError ? error : new ApiError(0, "The server of this page does not answer.");
  }
}
