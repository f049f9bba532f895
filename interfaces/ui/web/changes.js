// What a change does, resource by resource: the property as it is, and as it would be.

import { el, svg } from "./dom.js";
import { difference } from "./lines.js";
import { name, number, plain, value } from "./words.js";

/** @typedef {import("./types.js").PropertyChange} PropertyChange */
/** @typedef {{name: string, type: string, action: string, because?: string, changes: PropertyChange[]}} Item */

/** What takes most from somebody comes first. */
const ACTIONS = ["delete", "replace", "update", "create", "take_back"];
const SIGNS = /** @type {Record<string, string>} */ ({
  create: "M8 3.5v9M3.5 8h9",
  delete: "M3.5 8h9",
  update: "M3.5 6c2-2 3-2 4.5 0s2.5 2 4.5 0M3.5 10.5c2-2 3-2 4.5 0s2.5 2 4.5 0",
  replace: "M4 5.5h8l-2-2M12 10.5H4l2 2",
  take_back: "M12 11V8a3 3 0 0 0-3-3H4l2.5-2.5M4 5l2.5 2.5",
});
/** Changed properties of one resource, and new resources, whose values are seen at once. */
const UNFOLDED = 6;
/** Named at once. */
const SHOWN = 500;

/** @param {string} action */
export const actionSign = (action) =>
  svg(
    "svg",
    { class: `sign does-${action}`, viewBox: "0 0 16 16", "aria-hidden": "true" },
    svg("path", { d: SIGNS[action] ?? SIGNS.update }),
  );

/** @param {Item[]} items */
export function changes(items) {
  const sorted = [...items].sort(
    (a, b) => ACTIONS.indexOf(a.action) - ACTIONS.indexOf(b.action) || (a.name < b.name ? -1 : 1),
  );
  const rest = sorted.length - SHOWN;
  return el(
    "div",
    {},
    el("ul", { class: "changes" }, ...sorted.slice(0, SHOWN).map((it) => item(it, items.length))),
    rest > 0 ? el("p", { class: "hint" }, `And ${number(rest)} more.`) : null,
  );
}

/**
 * @param {Item} it
 * @param {number} among how many
 */
function item(it, among) {
  const head = [
    actionSign(it.action),
    el("strong", { class: `does-${it.action}` }, plain(it.action)),
    " ",
    name(it.name),
    " ",
    el("span", { class: "kind" }, it.type),
  ];
  const why = it.because ? el("p", { class: "hint" }, it.because) : null;
  if (it.changes.length === 0) return el("li", {}, el("div", { class: "line" }, ...head), why);
  const isLong = (it.action === "create" ? among : it.changes.length) > UNFOLDED;
  return el(
    "li",
    {},
    el(
      "details",
      { open: !isLong },
      el("summary", {}, ...head),
      why,
      el("dl", { class: "properties" }, ...it.changes.flatMap(it.action === "create" ? given : property)),
    ),
  );
}

/** @param {PropertyChange} it */
const given = (it) => [el("dt", {}, name(it.property)), el("dd", {}, el("ins", {}, value(it.after)))];

/** @param {PropertyChange} it */
function property(it) {
  // The number 1 and the text "1" would look the same.
  const isAlike = value(it.before) === value(it.after) && it.before !== it.after;
  const [before, after] = isAlike ? [it.before, it.after] : [value(it.before), value(it.after)];
  const isText = before.includes("\n") && after.includes("\n");
  const hint = it.unknown ? "known only when what it depends on is there" : it.hidden ? "partly secret" : "";
  const sides = isText
    ? difference(before, after)
    : [
        it.before === "" ? el("span", { class: "absent" }, "not set") : el("del", {}, before),
        " → ",
        it.after === ""
          ? el("span", { class: "absent" }, it.unknown ? "not known yet" : "not set")
          : el("ins", {}, after),
      ];
  return [
    el("dt", {}, name(it.property)),
    el(
      "dd",
      {},
      ...(Array.isArray(sides) ? sides : [sides]),
      hint ? el("span", { class: "hint" }, ` ${hint}`) : null,
    ),
  ];
}
