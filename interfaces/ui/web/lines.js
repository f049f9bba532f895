// What differs between two texts, line by line.

import { el } from "./dom.js";

/** Longer texts are shown one after the other: the search takes as many steps as both lengths multiplied. */
const LINES = 1500;
/** Lines around a change that say where it is. */
const AROUND = 2;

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
  const same = (/** @type {string[]} */ lines) =>
    lines.map((text) => /** @type {Line} */ ({ sign: " ", text }));
  const [x, y] = [a.slice(start, a.length - end), b.slice(start, b.length - end)];
  return [...same(a.slice(0, start)), ...middle(x, y), ...same(a.slice(a.length - end))];
}

/**
 * @param {string[]} a
 * @param {string[]} b
 * @returns {Line[]}
 */
function middle(a, b) {
  const gone = (/** @type {string} */ text) => /** @type {Line} */ ({ sign: "-", text });
  const come = (/** @type {string} */ text) => /** @type {Line} */ ({ sign: "+", text });
  if (a.length > LINES || b.length > LINES) return [...a.map(gone), ...b.map(come)];
  // The longest common part of what begins at each pair of lines.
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
      lines.push(gone(a[i++]));
    else lines.push(come(b[j++]));
  }
  return lines;
}

/**
 * @param {string} before
 * @param {string} after
 */
export function difference(before, after) {
  const lines = compare(before, after);
  // A text ends with a line's end, and no line comes after that.
  const last = lines.at(-1);
  if (last?.sign === " " && last.text === "") lines.pop();
  const isNear = lines.map((_, at) =>
    lines.slice(Math.max(0, at - AROUND), at + AROUND + 1).some((it) => it.sign !== " "),
  );
  const shown = lines.flatMap(({ sign, text }, at) => {
    if (!isNear[at]) return at === 0 || isNear[at - 1] ? [el("span", { class: "skipped" }, "…\n")] : [];
    if (sign === " ") return [el("span", {}, `  ${text}\n`)];
    return [el(sign === "-" ? "del" : "ins", {}, `${sign} ${text}\n`)];
  });
  return el("pre", { class: "difference" }, ...shown);
}
