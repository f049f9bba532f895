// The search field of a page that lists stacks.

import { el } from "./dom.js";

/**
 * Returns a search field that the `/` key focuses.
 * @param {string} label
 * @param {string} text
 * @param {(text: string) => void} onInput
 * @param {AbortSignal} signal
 */
export function searchBox(label, text, onInput, signal) {
  /** @type {HTMLInputElement} */
  const search = el("input", {
    type: "search",
    "aria-label": label,
    placeholder: "Search",
    autocomplete: "off",
    spellcheck: "false",
    input: () => onInput(search.value),
  });
  search.value = text;
  addEventListener(
    "keydown",
    (event) => {
      const isTyping = event.target instanceof Element && event.target.matches("input, textarea, select");
      if (event.key !== "/" || isTyping || event.ctrlKey || event.metaKey) return;
      event.preventDefault();
      search.focus();
    },
    { signal },
  );
  return search;
}
