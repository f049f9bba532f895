// The texts of the graph's nodes and boxes, and the width that they need.

import { addressLabels, withAddresses } from "./address.js";
import { count, number } from "./format.js";
import { isBox, isRest } from "./graph_tree.js";
import { PADDING } from "./layout.js";

/** @typedef {import("./graph_tree.js").Item} Item */

/** Width of a node's icon, padding and border, in pixels. */
const NODE_PADDING = 42;
/** Width of a box's arrow, in pixels. */
const ARROW_WIDTH = 20;
/** Width that is reserved for a progress bar, so that the layout stays the same during a change. */
const BAR_WIDTH = 54;

const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d"));

/**
 * Returns the last segment of a type name, which is the most specific.
 * @param {string} type
 */
const shortType = (type) => type.split("::").pop() || "multiple types";

/**
 * Returns the part of `path` that the boxes around `item` do not show.
 * @param {Item} item
 * @param {string} path
 */
function relative({ parent }, path) {
  const rest = path.slice(parent?.name.length).replace(/^\/+/, "");
  // A key alone would not say what it is an instance of.
  return /^\[/.test(rest) ? path.slice((parent?.name.lastIndexOf("/") ?? -1) + 1) : rest;
}

/** @param {string} path */
const shortPath = (path) => path.split("/").map((it) => withAddresses(it).replace(/^module\./, "")).join("/");

/**
 * Returns the two lines of a node or a collapsed box.
 * @param {Item} item
 * @param {boolean} hasCounts whether counts of states precede the detail, which then omits the total
 */
export function labels(item, hasCounts) {
  const path = relative(item, item.name);
  const own = path.slice(path.lastIndexOf("/") + 1);
  const location = (/** @type {string} */ it) => it && `in ${shortPath(it)}`;
  if (item.folded) {
    const what = isRest(item) ? "more" : `× ${shortType(item.type)}`;
    return { title: `${number(item.total)} ${what}`, detail: location(path) };
  }
  const isBlock = own.startsWith(`${item.type}.`);
  if (isBox(item) && !isBlock) {
    const title = path.split("/").map(withAddresses).join("/");
    return { title, detail: hasCounts ? "" : count(item.total, "resource") };
  }
  const { title, detail } = addressLabels(own || item.name.slice(item.name.lastIndexOf("/") + 1), item.type);
  const type = `${isBox(item) && !hasCounts ? `${number(item.total)} × ` : ""}${shortType(item.type)}`;
  const outer = location(path.slice(0, -own.length).replace(/\/+$/, ""));
  return { title, detail: [type, detail, outer].filter(Boolean).join(" ") };
}

/**
 * Returns the full name of a node or a box.
 * @param {Item} item
 */
export const fullName = ({ name, type, folded }) =>
  withAddresses(folded ? `${shortType(type)}${name ? ` in ${name}` : ""}` : name);

/**
 * Returns the width of a text in pixels.
 * @param {string} font the weight and size
 * @param {string} text
 */
export function textWidth(font, text) {
  ruler.font = `${font} system-ui, sans-serif`;
  // An even width keeps the edges between centred items straight.
  return 2 * Math.ceil(ruler.measureText(text).width / 2);
}

/**
 * Returns the width in pixels at which no label is cut. The fonts must match the style sheet.
 * @param {Item} item
 * @param {boolean} isOpen
 * @param {string[]} counts such as "12 failed"
 */
export function labelWidth(item, isOpen, counts) {
  const { title, detail } = labels(item, counts.length > 0);
  const [first, second] = [textWidth("600 13px", title), textWidth("11.5px", detail)];
  const extra = counts.length > 0 ? textWidth("600 11.5px", `${counts.join("  ")}  `) : item.folded ? BAR_WIDTH : 0;
  if (isOpen) return NODE_PADDING + ARROW_WIDTH + PADDING + first + extra;
  return NODE_PADDING + (isBox(item) ? ARROW_WIDTH : 0) + Math.max(first, second + extra);
}
