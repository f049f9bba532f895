// What became of something that somebody has just asked for, and what went wrong.

import { CallError, Code, wordsOf } from "./api.js";
import { el } from "./dom.js";

const SHOWN_MS = 6000;

/** Said at once by screen readers; a mistake stays until it was read. */
const place = el("div", { class: "notices", role: "status", "aria-live": "polite" });
document.body.append(place);

/**
 * @param {string} text
 * @param {boolean} [isProblem]
 */
export function notice(text, isProblem = false) {
  const remove = () => note.remove();
  const close = el("button", { class: "quiet", "aria-label": "Close", click: remove }, "×");
  /** @type {HTMLElement} */
  const note = el("div", { class: isProblem ? "notice is-problem" : "notice" }, el("p", {}, text), close);
  // What went well is over with the next thing.
  for (const old of place.querySelectorAll(".notice:not(.is-problem)")) old.remove();
  place.append(note);
  while (place.children.length > 4) place.firstElementChild?.remove();
  if (!isProblem) setTimeout(remove, SHOWN_MS);
}

/**
 * Says that something takes a while, if it does.
 * @template T
 * @param {Promise<T>} work
 */
export function patiently(work) {
  const timer = setTimeout(() => notice("This takes a moment."), 500);
  return work.finally(() => clearTimeout(timer));
}

/**
 * Does what a button is for, and says what became of it.
 * @param {() => Promise<unknown>} act
 * @param {string} done
 */
export async function perform(act, done) {
  try {
    await patiently(act());
    notice(done);
  } catch (error) {
    notice(wordsOf(error), true);
  }
}

/**
 * In place of what could not be shown.
 * @param {unknown} error
 */
export function refusal(error) {
  const code = error instanceof CallError ? error.code : 0;
  // The frame asks who it is.
  if (code === Code.UNKNOWN_CALLER) dispatchEvent(new Event("signed-out"));
  const advice = code === Code.FORBIDDEN && "Somebody with the role admin can give you a token for more.";
  return el(
    "div",
    { class: "refusal", role: "alert" },
    el("p", {}, wordsOf(error)),
    advice ? el("p", { class: "hint" }, advice) : null,
  );
}
