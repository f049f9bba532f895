// Renders planned changes per resource, with the old and new value of each property.

import { el, svg } from "./dom.js";
import { renderDiff } from "./lines.js";
import { name, number, displayLabel, value } from "./words.js";

/** @typedef {import("./types.js").PropertyChange} PropertyChange */
/** @typedef {{name: string, type: string, action: string, because?: string, changes: PropertyChange[]}} Item */

/** Display order: most destructive action first. */
const ACTIONS = ["delete", "replace", "update", "create", "take_back"];
const ICON_PATHS = /** @type {Record<string, string>} */ ({
  create: "M8 3.5v9M3.5 8h9",
  delete: "M3.5 8h9",
  update: "M3.5 6c2-2 3-2 4.5 0s2.5 2 4.5 0M3.5 10.5c2-2 3-2 4.5 0s2.5 2 4.5 0",
  replace: "M4 5.5h8l-2-2M12 10.5H4l2 2",
  take_back: "M12 11V8a3 3 0 0 0-3-3H4l2.5-2.5M4 5l2.5 2.5",
});
/**
 * Details start collapsed above this many changed properties or, for creations, this many changed resources.
 */
const MAX_EXPANDED = 6;
/** Maximum number of resources to list. */
const MAX_LISTED = 500;

/** @param {string} action */
export const actionIcon = (action) =>
  svg(
    "svg",
    { class: `sign does-${action}`, viewBox: "0 0 16 16", "aria-hidden": "true" },
    svg("path", { d: ICON_PATHS[action] ?? ICON_PATHS.update }),
  );

/** @param {Item[]} items */
export function changes(items) {
  const sorted = [...items].sort(
    (a, b) => ACTIONS.indexOf(a.action) - ACTIONS.indexOf(b.action) || (a.name < b.name ? -1 : 1),
  );
  const rest = sorted.length - MAX_LISTED;
  return el(
    "div",
    {},
    el("ul", { class: "changes" }, ...sorted.slice(0, MAX_LISTED).map((it) => item(it, items.length))),
    rest > 0 ? el("p", { class: "hint" }, `And ${number(rest)} more.`) : null,
  );
}

/**
 * @param {Item} change
 * @param {number} total total number of changed resources
 */
function item(change, total) {
  const head = [
    actionIcon(change.action),
    el("strong", { class: `does-${change.action}` }, displayLabel(change.action)),
    " ",
    name(change.name),
    " ",
    el("span", { class: "kind" }, change.type),
  ];
  const reason = change.because ? el("p", { class: "hint" }, change.because) : null;
  if (change.changes.length === 0) return el("li", {}, el("div", { class: "line" }, ...head), reason);
  const isLong = (change.action === "create" ? total : change.changes.length) > MAX_EXPANDED;
  return el(
    "li",
    {},
    el(
      "details",
      { open: !isLong },
      el("summary", {}, ...head),
      reason,
      el(
        "dl",
        { class: "properties" },
        ...change.changes.flatMap(change.action === "create" ? newProperty : property),
      ),
    ),
  );
}

/** @param {PropertyChange} it */
const newProperty = (it) => [el("dt", {}, name(it.property)), el("dd", {}, el("ins", {}, value(it.after)))];

/** @param {PropertyChange} change */
function property(change) {
  // Show raw JSON if the values would look identical, such as the number 1 and the string "1".
  const looksIdentical = value(change.before) === value(change.after) && change.before !== change.after;
  const [before, after] = looksIdentical
    ? [change.before, change.after]
    : [value(change.before), value(change.after)];
  const isText = before.includes("\n") && after.includes("\n");
  const hint = change.unknown ? "known after apply" : change.hidden ? "contains sensitive values" : "";
  const diff = isText
    ? renderDiff(before, after)
    : [
        change.before === "" ? el("span", { class: "absent" }, "not set") : el("del", {}, before),
        " → ",
        change.after === ""
          ? el("span", { class: "absent" }, change.unknown ? "unknown" : "not set")
          : el("ins", {}, after),
      ];
  return [
    el("dt", {}, name(change.property)),
    el(
      "dd",
      {},
      ...(Array.isArray(diff) ? diff : [diff]),
      hint ? el("span", { class: "hint" }, ` ${hint}`) : null,
    ),
  ];
}
