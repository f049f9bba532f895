// A text editor with line numbers and problem markers in the gutter.

import { el, render } from "./dom.js";

/** @typedef {import("./types.js").Problem} Problem */

/** Line height. Must match the style sheet. */
const LINE_PX = 20;

/**
 * @param {string} label
 * @param {(text: string) => void} onInput
 */
export function editor(label, onInput) {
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
    // Read-only until the content has loaded, because loading would overwrite any input.
    readonly: true,
    placeholder: "Loading",
    input: () => (updateLineNumbers(), onInput(text.value)),
    scroll: () => (gutter.scrollTop = text.scrollTop),
  });

  function updateLineNumbers() {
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
      updateLineNumbers();
      text.scrollTop = gutter.scrollTop = 0;
    },
    clear() {
      text.value = "";
      text.readOnly = true;
      text.placeholder = "Loading";
      updateLineNumbers();
      render(marks);
    },
    /** @param {Problem[]} problems */
    mark(problems) {
      const problemsByLine = new Map(problems.filter((it) => it.line > 0).map((it) => [it.line, it]));
      render(
        marks,
        ...[...problemsByLine].map(([line, it]) =>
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
