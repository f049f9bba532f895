// Streaming and polling helpers that keep a page up to date while it is visible.

import { CallError, IDLE_TIMEOUT_MS, stream, errorMessage } from "./api.js";
import { el, render } from "./dom.js";

const MIN_BACKOFF_MS = 250;
const MAX_BACKOFF_MS = 4000;
/**
 * A hidden tab closes its stream after this delay, because all tabs share the browser's six connections per
 * host.
 */
const HIDDEN_TIMEOUT_MS = 5000;

/**
 * The error message of each subscription that is currently disconnected.
 * @type {Map<object, string>}
 */
const disconnected = new Map();

/**
 * @param {object} subscription
 * @param {string} message error message; empty once reconnected
 */
function setConnectionError(subscription, message) {
  if (message === (disconnected.get(subscription) ?? "")) return;
  if (message) disconnected.set(subscription, message);
  else disconnected.delete(subscription);
  const banner = document.getElementById("live");
  const [reason] = disconnected.values();
  document.documentElement.classList.toggle("is-cut", disconnected.size > 0);
  if (banner) render(banner, reason ? el("span", {}, `Disconnected: ${reason}. Reconnecting…`) : null);
}

/**
 * Shows a transient error in the connection banner. Rethrows a permanent error, which ends the retries.
 * @param {object} subscription
 * @param {unknown} error
 */
function handleError(subscription, error) {
  const isTransient = error instanceof CallError && error.isTransient;
  setConnectionError(subscription, isTransient ? errorMessage(error) : "");
  if (!isTransient) throw error;
}

/** @param {AbortSignal} signal */
function untilVisible(signal) {
  if (!document.hidden) return Promise.resolve();
  return new Promise((done) => {
    const onVisibilityChange = () => (document.hidden ? undefined : done(undefined));
    document.addEventListener("visibilitychange", onVisibilityChange, { signal });
    signal.addEventListener("abort", done, { once: true });
  });
}

/**
 * @param {number} ms
 * @param {AbortSignal} signal
 */
export function sleep(ms, signal) {
  return new Promise((done) => {
    const wake = () => {
      clearTimeout(timer);
      // Remove the listener to avoid a leak: a page may stay open for days and sleeps several times per
      // second.
      signal.removeEventListener("abort", wake);
      done(undefined);
    };
    const timer = setTimeout(wake, ms);
    signal.addEventListener("abort", wake);
  });
}

/**
 * Follows a stream that sends heartbeats, and reconnects after an interruption. Stops when `signal` is
 * aborted or on a permanent error.
 * @param {string} method
 * @param {() => object} request
 * @param {AbortSignal} signal
 * @param {(message: any) => void} onMessage
 */
export async function follow(method, request, signal, onMessage) {
  const subscription = {};
  let delayMs = MIN_BACKOFF_MS;
  signal.addEventListener("abort", () => setConnectionError(subscription, ""), { once: true });
  while (!signal.aborted) {
    await untilVisible(signal);
    const connection = new AbortController();
    const end = () => connection.abort();
    signal.addEventListener("abort", end, { once: true });
    let timer = 0;
    const hide = () => {
      clearTimeout(timer);
      if (document.hidden) timer = window.setTimeout(end, HIDDEN_TIMEOUT_MS);
    };
    document.addEventListener("visibilitychange", hide, { signal: connection.signal });
    // A page in the back/forward cache keeps its connection open while its timers are frozen.
    addEventListener("pagehide", end, { signal: connection.signal });
    try {
      for await (const message of stream(method, [request()], connection.signal, IDLE_TIMEOUT_MS)) {
        if (signal.aborted) return;
        setConnectionError(subscription, "");
        delayMs = MIN_BACKOFF_MS;
        onMessage(message);
      }
    } catch (error) {
      if (signal.aborted) return;
      if (!connection.signal.aborted) handleError(subscription, error);
    } finally {
      signal.removeEventListener("abort", end);
      connection.abort();
    }
    await sleep(delayMs, signal);
    delayMs = Math.min(2 * delayMs, MAX_BACKOFF_MS);
  }
}

/**
 * Calls `task` repeatedly while the page is visible. `task` returns the delay before the next call, in
 * milliseconds.
 * @param {AbortSignal} signal
 * @param {() => Promise<number>} task
 */
export async function poll(signal, task) {
  const subscription = {};
  signal.addEventListener("abort", () => setConnectionError(subscription, ""), { once: true });
  while (!signal.aborted) {
    await untilVisible(signal);
    if (signal.aborted) return;
    let delayMs = 2000;
    try {
      delayMs = await task();
      setConnectionError(subscription, "");
    } catch (error) {
      if (signal.aborted) return;
      handleError(subscription, error);
    }
    await sleep(delayMs, signal);
  }
}

/**
 * Runs `task` until it succeeds, retrying on transient errors.
 * @param {AbortSignal} signal
 * @param {() => Promise<unknown>} task
 */
export async function retry(signal, task) {
  if (signal.aborted) return;
  const done = new AbortController();
  signal.addEventListener("abort", () => done.abort(), { signal: done.signal });
  await poll(done.signal, () => task().then(() => (done.abort(), 0))).finally(() => done.abort());
}
