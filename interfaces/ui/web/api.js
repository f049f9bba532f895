// Client for the member's API, which exposes gRPC methods as newline-delimited JSON.

/** @typedef {import("./types.js").Problem} Problem */

/** The gRPC status codes that the UI handles specially. */
export const Code = {
  INVALID: 3,
  NOT_FOUND: 5,
  EXISTS: 6,
  FORBIDDEN: 7,
  OUT_OF_RANGE: 11,
  UNAVAILABLE: 14,
  UNKNOWN_CALLER: 16,
};

/** Status codes of errors that may succeed on retry. */
const TRANSIENT_CODES = [1, 2, 4, 13, Code.UNAVAILABLE];

const JSON_LINES = "application/x-ndjson";

/**
 * Name of the `localStorage` entry that holds the session key. A request needs both the session cookie and
 * the session key, which only this origin can read.
 */
export const SESSION_KEY = "key";

/** @returns {Record<string, string>} headers that carry the session key */
export const sessionHeaders = () => {
  const key = localStorage.getItem(SESSION_KEY);
  return key === null ? {} : { "x-anneal-key": key };
};
/**
 * Maps HTTP errors that did not come from a gRPC service to gRPC status codes.
 * @type {Record<number, number>}
 */
const HTTP_STATUS_CODES = { 401: Code.UNKNOWN_CALLER, 403: Code.FORBIDDEN, 413: Code.INVALID };

/** A member that sends no data for this long is considered unreachable. */
export const IDLE_TIMEOUT_MS = 10_000;
/** Long-running methods, which have no idle timeout. */
const LONG_RUNNING = [
  "Stacks/Submit",
  "Stacks/Validate",
  "Stacks/Check",
  "Resources/Restart",
  "Reviews/Create",
  "Reviews/Apply",
];
/** Streaming methods of which `call` needs only the first message. See `graph_tab.js`. */
const FIRST_MESSAGE_ONLY = ["Stacks/Overview"];

/** How long to keep retrying a write whose outcome is unknown. */
const RETRY_WINDOW_MS = 20_000;

/** A failed API call. */
export class CallError extends Error {
  /**
   * @param {number} code
   * @param {string} message
   * @param {{reason?: string, problems?: Problem[], revision?: number, outcome_unknown?: boolean} | null} [detail]
   */
  constructor(code, message, detail) {
    super(message);
    this.code = code;
    this.reason = detail?.reason ?? "";
    this.problems = detail?.problems ?? [];
    this.revision = detail?.revision ?? 0;
    this.isTransient = TRANSIENT_CODES.includes(code) && (code === Code.UNAVAILABLE || !this.reason);
  }
}

/** The member's clock minus the local clock, in milliseconds. */
let clockOffsetMs = 0;

/** Returns the current time according to the member's clock. */
export const now = () => Date.now() + clockOffsetMs;

/**
 * Calls a method and yields each response message.
 * @param {string} method such as `Stacks/Show`
 * @param {object[]} requests
 * @param {AbortSignal} [signal]
 * @param {number} [idleTimeoutMs] idle timeout in milliseconds; 0 disables the timeout
 * @returns {AsyncGenerator<any, void, void>}
 */
export async function* stream(method, requests, signal, idleTimeoutMs = 0) {
  const controller = new AbortController();
  const end = () => controller.abort();
  signal?.addEventListener("abort", end, { once: true });
  if (signal?.aborted) end();
  let timer = 0;
  let timedOut = false;
  const resetIdleTimer = () => {
    clearTimeout(timer);
    if (idleTimeoutMs > 0) timer = window.setTimeout(() => ((timedOut = true), end()), idleTimeoutMs);
  };
  /** @param {unknown} error */
  const toCallError = (error) => {
    if (signal?.aborted) return error;
    const within = timedOut ? ` within ${idleTimeoutMs / 1000} s` : "";
    return new CallError(Code.UNAVAILABLE, `no response from ${location.host}${within}`);
  };
  try {
    resetIdleTimer();
    const response = await post(method, requests, controller.signal).catch((error) => {
      throw error instanceof CallError ? error : toCallError(error);
    });
    const reader = response.getReader();
    const decoder = new TextDecoder();
    let partialLine = "";
    for (;;) {
      const { done, value } = await reader.read().catch((error) => {
        throw toCallError(error);
      });
      if (done) throw new CallError(Code.UNAVAILABLE, "the response was truncated");
      resetIdleTimer();
      const lines = (partialLine + decoder.decode(value, { stream: true })).split("\n");
      partialLine = lines.pop() ?? "";
      for (const line of lines) {
        const { message, end } = JSON.parse(line);
        if (message) yield message;
        if (end && end.code !== 0) throw new CallError(end.code, end.message, end.detail);
        if (end) return;
      }
    }
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", end);
    end();
  }
}

/**
 * @param {string} method
 * @param {object[]} requests
 * @param {AbortSignal} signal
 */
async function post(method, requests, signal) {
  const body = requests.map((request) => JSON.stringify(request)).join("\n");
  const headers = { "content-type": JSON_LINES, ...sessionHeaders() };
  const response = await fetch(`/ui/call/anneal.v1.${method}`, { method: "POST", headers, body, signal });
  const date = Date.parse(response.headers.get("date") ?? "");
  // The `Date` header has a resolution of one second, so ignore small offsets.
  if (Math.abs(date - now()) > 2000) clockOffsetMs = date - Date.now();
  if (response.body && response.headers.get("content-type")?.startsWith(JSON_LINES)) return response.body;
  const text = (await response.text()).trim().slice(0, 500) || `the member returned HTTP ${response.status}`;
  throw new CallError(HTTP_STATUS_CODES[response.status] ?? Code.UNAVAILABLE, text);
}

/**
 * Calls a method and returns a single response message.
 * @param {string} method
 * @param {object | object[]} request
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export async function call(method, request, signal) {
  const idleTimeoutMs = LONG_RUNNING.includes(method) ? 0 : IDLE_TIMEOUT_MS;
  let response;
  for await (const message of stream(
    method,
    Array.isArray(request) ? request : [request],
    signal,
    idleTimeoutMs,
  )) {
    response = message;
    if (FIRST_MESSAGE_ONLY.includes(method)) break;
  }
  if (response === undefined) throw new CallError(Code.UNAVAILABLE, "the response was empty");
  return response;
}

/**
 * Sends a write request. Transient errors are retried with the same request ID, so the write is applied at
 * most once.
 * @param {string} method
 * @param {(request_id: string) => object | object[]} request
 * @returns {Promise<any>}
 */
export async function mutate(method, request) {
  const payload = request(requestId());
  const deadline = Date.now() + RETRY_WINDOW_MS;
  for (let backoffMs = 200; ; backoffMs = Math.min(2 * backoffMs, 2000)) {
    try {
      return await call(method, payload);
    } catch (error) {
      if (!(error instanceof CallError && error.isTransient) || Date.now() + backoffMs > deadline)
        throw error;
    }
    await new Promise((done) => setTimeout(done, backoffMs));
  }
}

/**
 * Generates a UUIDv7. The cluster uses the timestamp to check that the ID is within its deduplication window.
 */
function requestId() {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  let ms = now();
  for (let at = 5; at >= 0; at--) {
    bytes[at] = ms % 256;
    ms = Math.floor(ms / 256);
  }
  bytes[6] = (bytes[6] & 0x0f) | 0x70;
  bytes[8] = (bytes[8] & 0x3f) | 0x80;
  const hex = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
  return [hex.slice(0, 8), hex.slice(8, 12), hex.slice(12, 16), hex.slice(16, 20), hex.slice(20)].join("-");
}

/** @param {unknown} error */
export const errorMessage = (error) => (error instanceof Error ? error.message : String(error));
