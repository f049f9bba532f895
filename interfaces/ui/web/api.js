// Calls of the member: messages there and back, and what a refusal says.

/** @typedef {import("./types.js").Problem} Problem */

/** gRPC's codes, as far as pages treat them in a way of their own. */
export const Code = {
  INVALID: 3,
  NOT_FOUND: 5,
  EXISTS: 6,
  FORBIDDEN: 7,
  OUT_OF_RANGE: 11,
  UNAVAILABLE: 14,
  UNKNOWN_CALLER: 16,
};

/** Asked again, these may end otherwise. */
const PASSING = [1, 2, 4, 13, Code.UNAVAILABLE];

const JSON_LINES = "application/x-ndjson";

/** Where the half of a session is kept that only pages of this port can read; the other half is a cookie. */
export const KEY = "key";

/** @returns {Record<string, string>} headers that show it */
export const shown = () => {
  const key = localStorage.getItem(KEY);
  return key === null ? {} : { "x-anneal-key": key };
};
/**
 * What answers say that come from no service.
 * @type {Record<number, number>}
 */
const REFUSED = { 401: Code.UNKNOWN_CALLER, 403: Code.FORBIDDEN, 413: Code.INVALID };

/** A member that says nothing for so long is as good as gone. */
export const SILENCE_MS = 10_000;
/** These take as long as they take. */
const PATIENT = ["Stacks/Submit", "Stacks/Validate", "Stacks/Check", "Resources/Restart"];
/** Of these, one answer is enough here: see `picture.js`. */
const TOLD_AGAIN = ["Stacks/Overview"];

/** For so long a change is asked for again whose outcome is not known. */
const SURE_WITHIN_MS = 20_000;

/** Why a call did not give what was asked for. */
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
    this.isPassing = PASSING.includes(code) && (code === Code.UNAVAILABLE || !this.reason);
  }
}

/** What the clock of this machine is behind the member's, in milliseconds. */
let behind = 0;

/** Now, as the member has it. */
export const now = () => Date.now() + behind;

/**
 * What a member answers, one by one.
 * @param {string} method such as `Stacks/Show`
 * @param {object[]} requests
 * @param {AbortSignal} [signal]
 * @param {number} [silence] the longest that may pass without a word, in milliseconds; 0: any time
 * @returns {AsyncGenerator<any, void, void>}
 */
export async function* stream(method, requests, signal, silence = 0) {
  const ends = new AbortController();
  const end = () => ends.abort();
  signal?.addEventListener("abort", end, { once: true });
  if (signal?.aborted) end();
  let timer = 0;
  let isSilent = false;
  const listen = () => {
    clearTimeout(timer);
    if (silence > 0) timer = window.setTimeout(() => ((isSilent = true), end()), silence);
  };
  /** @param {unknown} error */
  const lost = (error) => {
    if (signal?.aborted) return error;
    const within = isSilent ? ` within ${silence / 1000} s` : "";
    return new CallError(Code.UNAVAILABLE, `no answer from ${location.host}${within}`);
  };
  try {
    listen();
    const answer = await ask(method, requests, ends.signal).catch((error) => {
      throw error instanceof CallError ? error : lost(error);
    });
    const reader = answer.getReader();
    const decoder = new TextDecoder();
    let rest = "";
    for (;;) {
      const { done, value } = await reader.read().catch((error) => {
        throw lost(error);
      });
      if (done) throw new CallError(Code.UNAVAILABLE, "the answer was cut off");
      listen();
      const lines = (rest + decoder.decode(value, { stream: true })).split("\n");
      rest = lines.pop() ?? "";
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
async function ask(method, requests, signal) {
  const body = requests.map((request) => JSON.stringify(request)).join("\n");
  const headers = { "content-type": JSON_LINES, ...shown() };
  const answer = await fetch(`/ui/call/anneal.v1.${method}`, { method: "POST", headers, body, signal });
  const date = Date.parse(answer.headers.get("date") ?? "");
  // The header has whole seconds.
  if (Math.abs(date - now()) > 2000) behind = date - Date.now();
  if (answer.body && answer.headers.get("content-type")?.startsWith(JSON_LINES)) return answer.body;
  const text = (await answer.text()).trim().slice(0, 500) || `the member answered with ${answer.status}`;
  throw new CallError(REFUSED[answer.status] ?? Code.UNAVAILABLE, text);
}

/**
 * The one message that is the answer.
 * @param {string} method
 * @param {object | object[]} request
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export async function call(method, request, signal) {
  const silence = PATIENT.includes(method) ? 0 : SILENCE_MS;
  let answer;
  for await (const message of stream(method, Array.isArray(request) ? request : [request], signal, silence)) {
    answer = message;
    if (TOLD_AGAIN.includes(method)) break;
  }
  if (answer === undefined) throw new CallError(Code.UNAVAILABLE, "the answer was empty");
  return answer;
}

/**
 * A change: asked for again under the same id as long as nobody knows what became of it.
 * @param {string} method
 * @param {(request_id: string) => object | object[]} request
 * @returns {Promise<any>}
 */
export async function change(method, request) {
  const asked = request(requestId());
  const until = Date.now() + SURE_WITHIN_MS;
  for (let pause = 200; ; pause = Math.min(2 * pause, 2000)) {
    try {
      return await call(method, asked);
    } catch (error) {
      if (!(error instanceof CallError && error.isPassing) || Date.now() + pause > until) throw error;
    }
    await new Promise((done) => setTimeout(done, pause));
  }
}

/** A UUIDv7: the cluster knows by its time whether it can still remember it. */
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
export const wordsOf = (error) => (error instanceof Error ? error.message : String(error));
