// What is told again whenever it changes, for as long as somebody looks.

import { CallError, SILENCE_MS, stream, wordsOf } from "./api.js";
import { el, put } from "./dom.js";

const PAUSE_MS = 250;
const LONGEST_PAUSE_MS = 4000;
/** A browser has six connections to a member for all its tabs: one that nobody sees gives its own back. */
const UNSEEN_FOR_MS = 5000;

/**
 * What is not told now, and why.
 * @type {Map<object, string>}
 */
const broken = new Map();

/**
 * @param {object} what
 * @param {string} why empty: it is told again
 */
function say(what, why) {
  if (why === (broken.get(what) ?? "")) return;
  if (why) broken.set(what, why);
  else broken.delete(what);
  const place = document.getElementById("live");
  const [reason] = broken.values();
  document.documentElement.classList.toggle("is-cut", broken.size > 0);
  if (place) put(place, reason ? el("span", {}, `Not live: ${reason}. Trying again.`) : null);
}

/**
 * Says why something is tried again. A refusal that stays is thrown, and then nothing is tried any more.
 * @param {object} what
 * @param {unknown} error
 */
function failed(what, error) {
  const isPassing = error instanceof CallError && error.isPassing;
  say(what, isPassing ? wordsOf(error) : "");
  if (!isPassing) throw error;
}

/** @param {AbortSignal} signal */
function seen(signal) {
  if (!document.hidden) return Promise.resolve();
  return new Promise((done) => {
    const look = () => (document.hidden ? undefined : done(undefined));
    document.addEventListener("visibilitychange", look, { signal });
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
      // A page may be open for days, and sleeps several times a second.
      signal.removeEventListener("abort", wake);
      done(undefined);
    };
    const timer = setTimeout(wake, ms);
    signal.addEventListener("abort", wake);
  });
}

/**
 * Follows a stream that gives signs of life, and begins it again where it was cut off. Ends with the signal, or with a refusal that stays.
 * @param {string} method
 * @param {() => object} request
 * @param {AbortSignal} signal
 * @param {(message: any) => void} each
 */
export async function follow(method, request, signal, each) {
  const me = {};
  let pause = PAUSE_MS;
  signal.addEventListener("abort", () => say(me, ""), { once: true });
  while (!signal.aborted) {
    await seen(signal);
    const cut = new AbortController();
    const end = () => cut.abort();
    signal.addEventListener("abort", end, { once: true });
    let timer = 0;
    const hide = () => {
      clearTimeout(timer);
      if (document.hidden) timer = window.setTimeout(end, UNSEEN_FOR_MS);
    };
    document.addEventListener("visibilitychange", hide, { signal: cut.signal });
    // A page that is kept for the Back button keeps its connection, and its timers stand still.
    addEventListener("pagehide", end, { signal: cut.signal });
    try {
      for await (const message of stream(method, [request()], cut.signal, SILENCE_MS)) {
        if (signal.aborted) return;
        say(me, "");
        pause = PAUSE_MS;
        each(message);
      }
    } catch (error) {
      if (signal.aborted) return;
      if (!cut.signal.aborted) failed(me, error);
    } finally {
      signal.removeEventListener("abort", end);
      cut.abort();
    }
    await sleep(pause, signal);
    pause = Math.min(2 * pause, LONGEST_PAUSE_MS);
  }
}

/**
 * Does something again and again while somebody looks. It says how long to wait until the next time, in milliseconds.
 * @param {AbortSignal} signal
 * @param {() => Promise<number>} ask
 */
export async function repeat(signal, ask) {
  const me = {};
  signal.addEventListener("abort", () => say(me, ""), { once: true });
  while (!signal.aborted) {
    await seen(signal);
    if (signal.aborted) return;
    let pause = 2000;
    try {
      pause = await ask();
      say(me, "");
    } catch (error) {
      if (signal.aborted) return;
      failed(me, error);
    }
    await sleep(pause, signal);
  }
}

/**
 * Does something once, and begins again as long as the member does not answer.
 * @param {AbortSignal} signal
 * @param {() => Promise<unknown>} ask
 */
export async function insist(signal, ask) {
  if (signal.aborted) return;
  const done = new AbortController();
  signal.addEventListener("abort", () => done.abort(), { signal: done.signal });
  await repeat(done.signal, () => ask().then(() => (done.abort(), 0))).finally(() => done.abort());
}
