// Sends requests to the node that serves the page (docs/reference/dashboard-api.md).

const TOKEN = "trimaran-token";
const TIMEOUT_MS = 10_000;

/** The gRPC codes that the page tells apart. */
export const Code = { CANCELLED: 1, UNKNOWN: 2, DEADLINE: 4, DENIED: 7, EXHAUSTED: 8, OUT_OF_RANGE: 11, INTERNAL: 13,
  UNAVAILABLE: 14, UNAUTHENTICATED: 16 };

/** Emits `unauthenticated` when the node does not know the caller. */
export const apiEvents = new EventTarget();

/** A request that has failed. Its `cause` is a name from docs/reference/errors.md, if the node has sent one. */
export class ApiError extends Error {
  constructor(code, message, cause) {
    super(message.replace(/^etcdserver: /, ""), { cause });
    this.code = code;
  }

  get needsLogin() {
    return this.code === Code.UNAUTHENTICATED || this.cause === "no-user";
  }

  /** Whether a write with this error may have taken effect. */
  get isOutcomeUnknown() {
    const codes = [Code.CANCELLED, Code.UNKNOWN, Code.DEADLINE, Code.INTERNAL, Code.UNAVAILABLE];
    return codes.includes(this.code) && this.cause !== "no-leader";
  }

  /** Whether the same request may succeed later. Others are not repeated: each would be a line in the audit log. */
  get isTemporary() {
    return this.isOutcomeUnknown || this.code === Code.EXHAUSTED || ["no-leader", "rights-changed"].includes(this.cause);
  }

  get spansShards() {
    return this.cause === "several-shards";
  }
}

/** The token of this tab's login. It ends with the tab. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN),
  set: (value) => sessionStorage.setItem(TOKEN, value),
  clear: () => sessionStorage.removeItem(TOKEN),
};

/**
 * Sends GET, or POST if there is a body.
 *
 * @param {string} path below `api/`
 * @param {{body?: string, headers?: object, signal?: AbortSignal}} options
 * @returns {Promise<Response>} a response with a status of success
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

/** Like `send`, with JSON both ways. Also returns the headers and the length of the response. */
export async function exchange(path, body, options) {
  const response = await send(path, { ...options, body: JSON.stringify(body) });
  try {
    const text = await response.text();
    return { json: JSON.parse(text), headers: response.headers, length: text.length };
  } catch (error) {
    return noAnswer(error);
  }
}

/** Like `exchange`, and returns only the JSON. */
export async function call(path, body, options) {
  return (await exchange(path, body, options)).json;
}

/** Gets the data of a view from `api/view/`. The parameters must need no escapes in a URL, as base64 does not. */
export function viewData(path, parameters) {
  return call(`view/${path}?${Object.entries(parameters).map((pair) => pair.join("=")).join("&")}`);
}

function noAnswer(error) {
  const isLate = error.name === "TimeoutError";
  throw new ApiError(Code.UNAVAILABLE, isLate ? "the node did not answer in time" : "the node does not answer");
}
