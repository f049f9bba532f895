// What the commands or the process of a resource print, as it comes.

import { call, CallError } from "./api.js";
import { el } from "./dom.js";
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
    tabindex: "0",
    role: "log",
    "aria-live": "off",
    "aria-label": "Log",
  });
  const element = el("div", { hidden: true }, el("h3", {}, "Log"), text);
  let after = "";
  let isLong = false;

  repeat(signal, async () => {
    const told = await call("Resources/Logs", { stack, name: resource, after, whole_lines: true }, signal);
    after = told.end;
    if (!told.text) return PAUSE_MS;
    const isAtEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 8;
    element.hidden = false;
    text.append(el("span", {}, told.text.replace(FOR_TERMINALS, "").replace(/\r\n?/g, "\n")));
    while ((text.textContent?.length ?? 0) > KEPT && text.childNodes.length > 1) {
      text.firstChild?.remove();
      isLong = true;
    }
    text.classList.toggle("is-cut", isLong);
    if (isAtEnd) text.scrollTop = text.scrollHeight;
    return PAUSE_MS;
  }).catch((error) => {
    // Most types print nothing, and say so.
    if (!(error instanceof CallError)) throw error;
  });
  return { element };
}
