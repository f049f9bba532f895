// Renders line-based diffs.

import { el } from "./dom.js";

/**
 * Maximum number of lines to diff. The algorithm is quadratic, so longer inputs are shown as fully replaced.
 */
const MAX_LINES = 1500;
/** Maximum number of lines of a plan to colour. Each coloured line is a DOM element. */
const MAX_COLOURED_LINES = 10_000;
/** Number of context lines around each change. */
const CONTEXT_LINES = 2;

/** @typedef {{sign: " " | "-" | "+", text: string}} Line */

/**
 * @param {string} before
 * @param {string} after
 * @returns {Line[]}
 */
function compare(before, after) {
  const [a, b] = [before.split("\n"), after.split("\n")];
  let start = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start++;
  let end = 0;
  while (end < a.length - start && end < b.length - start && a[a.length - 1 - end] === b[b.length - 1 - end])
    end++;
  const unchanged = (/** @type {string[]} */ lines) =>
    lines.map((text) => /** @type {Line} */ ({ sign: " ", text }));
  const [x, y] = [a.slice(start, a.length - end), b.slice(start, b.length - end)];
  return [...unchanged(a.slice(0, start)), ...diffLines(x, y), ...unchanged(a.slice(a.length - end))];
}

/**
 * @param {string[]} a
 * @param {string[]} b
 * @returns {Line[]}
 */
function diffLines(a, b) {
  const removed = (/** @type {string} */ text) => /** @type {Line} */ ({ sign: "-", text });
  const added = (/** @type {string} */ text) => /** @type {Line} */ ({ sign: "+", text });
  if (a.length > MAX_LINES || b.length > MAX_LINES) return [...a.map(removed), ...b.map(added)];
  // Length of the longest common subsequence for each pair of suffixes.
  const width = b.length + 1;
  const common = new Uint16Array((a.length + 1) * width);
  for (let i = a.length - 1; i >= 0; i--)
    for (let j = b.length - 1; j >= 0; j--) {
      const at = i * width + j;
      common[at] = a[i] === b[j] ? common[at + width + 1] + 1 : Math.max(common[at + width], common[at + 1]);
    }
  /** @type {Line[]} */
  const lines = [];
  let [i, j] = [0, 0];
  while (i < a.length || j < b.length) {
    const at = i * width + j;
    if (i < a.length && j < b.length && a[i] === b[j]) (lines.push({ sign: " ", text: a[i] }), i++, j++);
    else if (j >= b.length || (i < a.length && common[at + width] >= common[at + 1]))
      lines.push(removed(a[i++]));
    else lines.push(added(b[j++]));
  }
  return lines;
}

/**
 * @param {string} before
 * @param {string} after
 */
export function renderDiff(before, after) {
  const lines = compare(before, after);
  // Drop the empty element that follows a trailing newline.
  const last = lines.at(-1);
  if (last?.sign === " " && last.text === "") lines.pop();
  const isNear = lines.map((_, at) =>
    lines.slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1).some((it) => it.sign !== " "),
  );
  const shown = lines.flatMap(({ sign, text }, at) => {
    if (!isNear[at]) return at === 0 || isNear[at - 1] ? [el("span", { class: "skipped" }, "…\n")] : [];
    if (sign === " ") return [el("span", {}, `  ${text}\n`)];
    return [el(sign === "-" ? "del" : "ins", {}, `${sign} ${text}\n`)];
  });
  return el("pre", { class: "difference" }, ...shown);
}

/**
 * Colours the lines of a Terraform plan by their leading symbol.
 * @param {string} text
 */
export function renderPlanText(text) {
  const lines = text.split(/(?<=\n)/);
  const line = (/** @type {string} */ it) => {
    const symbol = /^ *([-+]|~|-\/\+|\+\/-) /.exec(it)?.[1];
    if (symbol === "+" || symbol === "-") return el(symbol === "+" ? "ins" : "del", {}, it);
    return symbol ? el("span", { class: symbol === "~" ? "action-update" : "action-replace" }, it) : it;
  };
  const [coloured, rest] = [lines.slice(0, MAX_COLOURED_LINES), lines.slice(MAX_COLOURED_LINES)];
  return el("pre", { class: "plan-text", tabindex: "0" }, ...coloured.map(line), rest.join(""));
}
