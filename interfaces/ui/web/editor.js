// A text with numbered lines, of which some have problems.

import { el, put } from "./dom.js";

/** @typedef {import("./types.js").Problem} Problem */

/** As the style sheet has it. */
const LINE_PX = 20;

/**
 * @param {string} label
 * @param {(text: string) => void} typed
 */
export function editor(label, typed) {
  let lines = 0;
  const numbers = el("pre", { class: "numbers" });
  const marks = el("div", { class: "marks" });
  const gutter = el("div", { class: "gutter", "aria-hidden": "true" }, numbers, marks);
  /** @type {HTMLTextAreaElement} */
  const text = el("textarea", {
    "aria-label": label,
    spellcheck: "false",
    autocomplete: "off",
    autocapitalize: "off",
    wrap: "off",
    // Until it has its text, which would replace what was typed.
    readonly: true,
    placeholder: "Loading",
    input: () => (count(), typed(text.value)),
    scroll: () => (gutter.scrollTop = text.scrollTop),
  });

  function count() {
    const next = text.value.split("\n").length;
    if (next === lines) return;
    lines = next;
    numbers.textContent = Array.from({ length: lines }, (_, at) => at + 1).join("\n");
  }

  return {
    element: el("div", { class: "editor" }, gutter, text),
    /**
     * @param {string} value
     * @param {string} name
     */
    set(value, name) {
      text.value = value;
      text.readOnly = false;
      text.placeholder = "";
      text.setAttribute("aria-label", name);
      count();
      text.scrollTop = gutter.scrollTop = 0;
    },
    clear() {
      text.value = "";
      text.readOnly = true;
      text.placeholder = "Loading";
      count();
      put(marks);
    },
    /** @param {Problem[]} problems */
    mark(problems) {
      const bad = new Map(problems.filter((it) => it.line > 0).map((it) => [it.line, it]));
      put(
        marks,
        ...[...bad].map(([line, it]) =>
          el("span", {
            class: `is-${it.severity}`,
            title: it.message,
            style: { top: `${(line - 1) * LINE_PX}px` },
          }),
        ),
      );
    },
    /**
     * @param {number} line
     * @param {number} column
     */
    goTo(line, column) {
      const before = text.value.split("\n").slice(0, line - 1);
      const start = before.reduce((sum, it) => sum + it.length + 1, 0) + Math.max(0, column - 1);
      text.focus();
      text.setSelectionRange(start, start);
      text.scrollTop = gutter.scrollTop = Math.max(0, (line - 4) * LINE_PX);
    },
  };
}
