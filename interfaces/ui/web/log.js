// Tails the output of a resource's commands or process.

import { call, CallError, Code } from "./api.js";
import { el, render } from "./dom.js";
import { poll } from "./live.js";

const POLL_INTERVAL_MS = 1500;
/** Maximum number of characters to keep on the page. */
const MAX_CHARACTERS = 400_000;
/** ANSI colour and erase-line sequences, which would clutter the log if they were shown escaped. */
const ANSI_ESCAPES = /\u001b\[[0-9;]*[mK]/g;

/**
 * @param {{namespace: string, name: string}} stack
 * @param {string} resource
 * @param {AbortSignal} signal
 */
export function log(stack, resource, signal) {
  const text = el("pre", {
    class: "log",
    hidden: true,
    tabindex: "0",
    role: "log",
    "aria-live": "off",
    "aria-label": "Log",
  });
  const problem = el("p", { class: "hint" });
  const element = el("div", { hidden: true }, el("h3", {}, "Log"), problem, text);
  let after = "";
  let isTruncated = false;
  let isDue = true;

  async function read() {
    const response = await call(
      "Resources/Logs",
      { stack, name: resource, after, whole_lines: true },
      signal,
    );
    after = response.end;
    if (!response.text) return;
    const isAtEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 8;
    element.hidden = text.hidden = false;
    text.append(el("span", {}, response.text.replace(ANSI_ESCAPES, "").replace(/\r\n?/g, "\n")));
    while ((text.textContent?.length ?? 0) > MAX_CHARACTERS && text.childNodes.length > 1) {
      text.firstChild?.remove();
      isTruncated = true;
    }
    text.classList.toggle("is-cut", isTruncated);
    if (isAtEnd) text.scrollTop = text.scrollHeight;
  }

  /** @param {string} message error message; empty if the log is readable */
  function showError(message) {
    render(problem, message);
    element.hidden = text.hidden && !message;
  }

  poll(signal, async () => {
    if (!isDue) return POLL_INTERVAL_MS;
    isDue = false;
    try {
      await read();
      isDue = true;
      showError("");
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
      // Most resource types have no log, and the others have none until they start.
      const isMissing = error.code === Code.NOT_FOUND;
      isDue ||= !isMissing;
      // An unreachable remote host affects only the log, so do not mark the whole page as disconnected.
      if (error.isTransient && error.reason !== "host_unreachable") throw error;
      showError(isMissing ? "" : error.message);
    }
    return POLL_INTERVAL_MS;
  });
  return {
    element,
    /** Resumes polling, because a log may exist by now. */
    wake: () => void (isDue = true),
  };
}
