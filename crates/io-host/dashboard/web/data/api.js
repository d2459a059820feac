// HTTP client for the dashboard API of the node that serves this page (docs/reference/dashboard-api.md).

const TOKEN = "trimaran-token";
const TIMEOUT_MS = 10_000;

/** The gRPC status codes that the dashboard distinguishes. */
export const Code = { CANCELLED: 1, UNKNOWN: 2, DEADLINE: 4, DENIED: 7, EXHAUSTED: 8, OUT_OF_RANGE: 11, INTERNAL: 13,
  UNAVAILABLE: 14, UNAUTHENTICATED: 16 };

/** Emits an `unauthenticated` event when a request fails because the user is not logged in. */
export const apiEvents = new EventTarget();

/** A failed request. If the node provided one, `cause` is an error name from docs/reference/errors.md. */
export class ApiError extends Error {
  constructor(code, message, cause) {
    super(message.replace(/^etcdserver: /, ""), { cause });
    this.code = code;
  }

  get needsLogin() {
    return this.code === Code.UNAUTHENTICATED || this.cause === "no-user";
  }

  /** True if a write that failed with this error may still have taken effect. */
  get isOutcomeUnknown() {
    const codes = [Code.CANCELLED, Code.UNKNOWN, Code.DEADLINE, Code.INTERNAL, Code.UNAVAILABLE];
    return codes.includes(this.code) && this.cause !== "no-leader";
  }

  /**
   * True if a retry may succeed. Other errors are not retried, since each attempt would add a line to the audit log.
   */
  get isTemporary() {
    return this.isOutcomeUnknown || this.code === Code.EXHAUSTED || ["no-leader", "rights-changed"].includes(this.cause);
  }

  get spansShards() {
    return this.cause === "several-shards";
  }
}

/** The login token for this tab. It is discarded when the tab is closed. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN),
  set: (value) => sessionStorage.setItem(TOKEN, value),
  clear: () => sessionStorage.removeItem(TOKEN),
};

/**
 * Sends a GET request, or a POST request if there is a body.
 *
 * @param {string} path relative to `api/`
 * @param {{body?: string, headers?: object, signal?: AbortSignal}} options
 * @returns {Promise<Response>} the response, if it has a success status
 * @throws {ApiError}
 */
export async function send(path, { body, headers, signal = AbortSignal.timeout(TIMEOUT_MS) } = {}) {
  const authorization = token.get();
  const response = await fetch(`api/${path}`, {
    method: body === undefined ? "GET" : "POST",
    headers: { "trimaran-dashboard": "1", ...(authorization && { authorization }), ...headers },
    cache: "no-store",
    body,
    signal,
  }).catch(noAnswer);
  if (response.ok) return response;
  const json = await response.json().catch(() => ({}));
  const { code = Code.UNKNOWN, message = `HTTP status ${response.status}` } = json.error?.code ? json.error : json;
  const error = new ApiError(code, message, response.headers.get("trimaran-cause"));
  if (error.needsLogin && authorization === token.get()) apiEvents.dispatchEvent(new Event("unauthenticated"));
  throw error;
}

/** Like `send`, but with a JSON request and response. Also returns the response's headers and length. */
export async function exchange(path, body, options) {
  const response = await send(path, { ...options, body: JSON.stringify(body) });
  try {
    const text = await response.text();
    return { json: JSON.parse(text), headers: response.headers, length: text.length };
  } catch (error) {
    return noAnswer(error);
  }
}

/** Like `exchange`, but only returns the JSON. */
export async function call(path, body, options) {
  return (await exchange(path, body, options)).json;
}

/**
 * Fetches a view's data from `api/view/`. The parameters are not URL-escaped, so they must already be safe (e.g.
 * base64).
 */
export function viewData(path, parameters) {
  return call(`view/${path}?${Object.entries(parameters).map((pair) => pair.join("=")).join("&")}`);
}

function noAnswer(error) {
  const isLate = error.name === "TimeoutError";
  throw new ApiError(Code.UNAVAILABLE, isLate ? "the request timed out" : "the server is not responding");
}
