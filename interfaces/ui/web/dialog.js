// A question before something that is not taken back easily.

import { wordsOf } from "./api.js";
import { el, headingOver, put } from "./dom.js";
import { notice } from "./notice.js";

/** A question belongs to the page on which it was asked. */
export function dropQuestion() {
  document.querySelector("dialog")?.close();
}

/**
 * Asks, and does it. What is refused is told where it was asked, so that nothing typed is lost.
 * @param {object} question
 * @param {string} question.title
 * @param {import("./dom.js").Child[]} question.body
 * @param {string} question.verb on the button
 * @param {boolean} [question.isGrave]
 * @param {string} [question.type] has to be typed first
 * @param {() => Promise<void>} question.act
 */
export function ask({ title, body, verb, isGrave, type, act }) {
  const opener = document.activeElement;
  const heading = headingOver(opener);
  const problem = el("p", { class: "problem", role: "alert" });
  const typed = el("input", {
    id: "typed",
    type: "text",
    autocomplete: "off",
    spellcheck: "false",
    input: look,
  });
  const go = el("button", { class: isGrave ? "grave" : "main" }, verb);
  const close = () => dialog.close();
  /** @type {HTMLDialogElement} */
  const dialog = el(
    "dialog",
    { "aria-labelledby": "question", close: closed },
    el(
      "form",
      { submit },
      el("h2", { id: "question" }, title),
      ...body,
      type
        ? el("label", { for: "typed" }, "Type ", el("strong", {}, el("bdi", {}, type)), " to go on")
        : null,
      type ? typed : null,
      problem,
      el("div", { class: "buttons" }, el("button", { type: "button", click: close }, "Leave it"), go),
    ),
  );

  function closed() {
    dialog.remove();
    if (!opener?.isConnected) heading?.focus({ preventScroll: true });
  }

  function look() {
    go.disabled = type !== undefined && typed.value !== type;
  }

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    go.disabled = true;
    try {
      await act();
      dialog.close();
    } catch (error) {
      // It may have been closed while the answer was on its way.
      if (!dialog.open) return notice(wordsOf(error), true);
      put(problem, wordsOf(error));
      look();
      // The button has lost the focus while it was disabled.
      if (!dialog.contains(document.activeElement)) go.focus();
    }
  }

  look();
  document.body.append(dialog);
  dialog.showModal();
}
