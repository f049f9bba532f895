// What the commands or the process of a resource print, as it comes.

import { call, CallError, Code } from "./api.js";
import { el, put } from "./dom.js";
import { repeat } from "./live.js";

const PAUSE_MS = 1500;
/** Characters that stay on the page. */
const KEPT = 400_000;
/** Colours, and the erasing of a line: written out, they would hide the words. */
const FOR_TERMINALS = /\u001b\[[0-9;]*[mK]/g;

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
  let isLong = false;
  let isDue = true;

  async function read() {
    const told = await call("Resources/Logs", { stack, name: resource, after, whole_lines: true }, signal);
    after = told.end;
    if (!told.text) return;
    const isAtEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 8;
    element.hidden = text.hidden = false;
    text.append(el("span", {}, told.text.replace(FOR_TERMINALS, "").replace(/\r\n?/g, "\n")));
    while ((text.textContent?.length ?? 0) > KEPT && text.childNodes.length > 1) {
      text.firstChild?.remove();
      isLong = true;
    }
    text.classList.toggle("is-cut", isLong);
    if (isAtEnd) text.scrollTop = text.scrollHeight;
  }

  /** @param {string} why the log can't be read; empty: it can */
  function tell(why) {
    put(problem, why);
    element.hidden = text.hidden && !why;
  }

  repeat(signal, async () => {
    if (!isDue) return PAUSE_MS;
    isDue = false;
    try {
      await read();
      isDue = true;
      tell("");
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
      // Most types print nothing, and the others nothing before they start.
      const isNone = error.code === Code.NOT_FOUND;
      isDue ||= !isNone;
      // With another host gone, the rest of the page is still live.
      if (error.isPassing && error.reason !== "host_unreachable") throw error;
      tell(isNone ? "" : error.message);
    }
    return PAUSE_MS;
  });
  return {
    element,
    /** Where there was no log, there may be one now. */
    wake: () => void (isDue = true),
  };
}
