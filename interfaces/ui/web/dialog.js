// Confirmation dialog for actions that are hard to undo.

import { errorMessage } from "./api.js";
import { el, nearestHeading, render } from "./dom.js";
import { prose } from "./format.js";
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
 * @param {boolean} [options.isWide] whether the body is a list that needs more room
 * @param {() => Promise<void>} options.act
 * @param {() => void} [options.next] called when the dialog has closed after `act` succeeded
 */
export function confirmDialog({ title, body, verb, isDestructive, type, isWide, act, next }) {
  const button = { verb, isDestructive, isEnabled: true };
  const controller = new AbortController();
  let [isRunning, isDone] = [false, false];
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
  const confirmButton = el("button");
  const close = () => dialog.close();
  /** @type {HTMLDialogElement} */
  const dialog = el(
    "dialog",
    { "aria-labelledby": "question", class: isWide && "is-wide", close: closed },
    el(
      "form",
      { submit },
      el("h2", { id: "question" }, title),
      ...body,
      el(
        "div",
        { class: "footer" },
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
    ),
  );

  function closed() {
    controller.abort();
    dialog.remove();
    if (!opener?.isConnected) heading?.focus({ preventScroll: true });
    if (isDone) next?.();
  }

  function updateButton() {
    render(confirmButton, button.verb);
    confirmButton.className = button.isDestructive ? "destructive" : "main";
    confirmButton.disabled =
      isRunning || !button.isEnabled || (type !== undefined && confirmInput.value !== type);
  }

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    isRunning = true;
    updateButton();
    render(problem);
    try {
      await act();
      isDone = true;
      dialog.close();
    } catch (error) {
      // The user may have closed the dialog while the request was in flight.
      if (!dialog.open) return notice(errorMessage(error), true);
      render(problem, prose(errorMessage(error)));
      isRunning = false;
      updateButton();
      // Disabling the button removed its focus.
      if (!dialog.contains(document.activeElement)) confirmButton.focus();
    }
  }

  updateButton();
  document.body.append(dialog);
  dialog.showModal();
  return {
    /** Aborted when the dialog closes. */
    signal: controller.signal,
    /** @param {Partial<typeof button>} state the new state of the confirm button */
    update(state) {
      Object.assign(button, state);
      updateButton();
    },
  };
}
