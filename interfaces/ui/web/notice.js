// Toast notifications and error messages.

import { CallError, Code, errorMessage } from "./api.js";
import { el } from "./dom.js";
import { prose } from "./format.js";

const TOAST_DURATION_MS = 6000;

/** Live region for toasts, announced by screen readers. Errors stay until they are dismissed. */
const container = el("div", { class: "notices", role: "status", "aria-live": "polite" });
document.body.append(container);

/**
 * @param {string} text
 * @param {boolean} [isError]
 */
export function notice(text, isError = false) {
  const remove = () => note.remove();
  const close = el("button", { class: "quiet", "aria-label": "Close", click: remove }, "×");
  /** @type {HTMLElement} */
  const note = el("div", { class: isError ? "notice is-problem" : "notice" }, el("p", {}, prose(text)), close);
  // A new toast replaces earlier success messages.
  for (const old of container.querySelectorAll(".notice:not(.is-problem)")) old.remove();
  container.append(note);
  while (container.children.length > 4) container.firstElementChild?.remove();
  if (!isError) setTimeout(remove, TOAST_DURATION_MS);
}

/**
 * Shows a progress toast if `work` takes longer than 500 ms.
 * @template T
 * @param {Promise<T>} work
 */
export function withProgressNotice(work) {
  const timer = setTimeout(() => notice("Working…"), 500);
  return work.finally(() => clearTimeout(timer));
}

/**
 * Runs a button's action and reports success or failure in a toast.
 * @param {() => Promise<unknown>} action
 * @param {string} successMessage
 */
export async function perform(action, successMessage) {
  try {
    await withProgressNotice(action());
    notice(successMessage);
  } catch (error) {
    notice(errorMessage(error), true);
  }
}

/**
 * Renders an error in place of content that failed to load.
 * @param {unknown} error
 */
export function errorView(error) {
  const code = error instanceof CallError ? error.code : 0;
  // `main.js` handles this event by showing the sign-in page.
  if (code === Code.UNKNOWN_CALLER) dispatchEvent(new Event("signed-out"));
  const isPolicy = error instanceof CallError && error.reason === "policy_violation";
  const advice = code === Code.FORBIDDEN && !isPolicy && "Ask an administrator for a token with the required role.";
  return el(
    "div",
    { class: "load-error", role: "alert" },
    el("p", {}, prose(errorMessage(error))),
    advice ? el("p", { class: "hint" }, advice) : null,
  );
}
