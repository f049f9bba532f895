// Confirmation dialog for actions that are hard to undo.

import { errorMessage } from "./api.js";
import { el, nearestHeading, render } from "./dom.js";
import { notice } from "./notice.js";

/** Closes the open dialog, if any. A dialog must not outlive the page that opened it. */
export function closeDialog() {
  document.querySelector("dialog")?.close();
}

/**
 * Opens a confirmation dialog and runs `act` on submit. Errors appear inside the dialog, so that the user's
 * input is preserved.
 * @param {object} options
 * @param {string} options.title
 * @param {import("./dom.js").Child[]} options.body
 * @param {string} options.verb label of the confirm button
 * @param {boolean} [options.isDestructive]
 * @param {string} [options.type] text that the user must type to confirm
 * @param {() => Promise<void>} options.act
 */
export function confirmDialog({ title, body, verb, isDestructive, type, act }) {
  const opener = document.activeElement;
  const heading = nearestHeading(opener);
  const problem = el("p", { class: "problem", role: "alert" });
  const confirmInput = el("input", {
    id: "typed",
    type: "text",
    autocomplete: "off",
    spellcheck: "false",
    input: updateButton,
  });
  const confirmButton = el("button", { class: isDestructive ? "grave" : "main" }, verb);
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
        ? el("label", { for: "typed" }, "Type ", el("strong", {}, el("bdi", {}, type)), " to confirm")
        : null,
      type ? confirmInput : null,
      problem,
      el(
        "div",
        { class: "buttons" },
        el("button", { type: "button", click: close }, "Dismiss"),
        confirmButton,
      ),
    ),
  );

  function closed() {
    dialog.remove();
    if (!opener?.isConnected) heading?.focus({ preventScroll: true });
  }

  function updateButton() {
    confirmButton.disabled = type !== undefined && confirmInput.value !== type;
  }

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    confirmButton.disabled = true;
    try {
      await act();
      dialog.close();
    } catch (error) {
      // The user may have closed the dialog while the request was in flight.
      if (!dialog.open) return notice(errorMessage(error), true);
      render(problem, errorMessage(error));
      updateButton();
      // Disabling the button removed its focus.
      if (!dialog.contains(document.activeElement)) confirmButton.focus();
    }
  }

  updateButton();
  document.body.append(dialog);
  dialog.showModal();
}
