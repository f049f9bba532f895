// Renders planned changes per resource, with the old and new value of each property.

import { el, svg } from "./dom.js";
import { name, number, displayLabel, parse, prose, value, resourceName } from "./format.js";
import { renderDiff } from "./lines.js";

/** @typedef {import("./types.js").PropertyChange} PropertyChange */
/** @typedef {import("./types.js").PreviewResource} PreviewResource */
/** @typedef {Pick<PreviewResource, "name" | "type" | "action" | "changes"> & Partial<PreviewResource>} Item */

/** Display order: most destructive action first. */
const ACTIONS = ["delete", "replace", "forget", "update", "create", "import", "take_back", "unchanged"];
const UNKNOWN = "(known after apply)";
const ICON_PATHS = /** @type {Record<string, string>} */ ({
  create: "M8 3.5v9M3.5 8h9",
  recreate: "M8 3.5v9M3.5 8h9",
  delete: "M3.5 8h9",
  forget: "M3 8h7M7.5 5l3 3-3 3M13 3.5v9",
  unchanged: "M3.5 6h9M3.5 10h9",
  update: "M3.5 6c2-2 3-2 4.5 0s2.5 2 4.5 0M3.5 10.5c2-2 3-2 4.5 0s2.5 2 4.5 0",
  replace: "M4 5.5h8l-2-2M12 10.5H4l2 2",
  take_back: "M12 11V8a3 3 0 0 0-3-3H4l2.5-2.5M4 5l2.5 2.5",
});
/**
 * Details start collapsed above this many changed properties or, for creations, this many new resources.
 */
const MAX_EXPANDED = 6;
/** Maximum number of resources to list. */
const MAX_LISTED = 500;

/** @param {string} action */
export const actionIcon = (action) =>
  svg(
    "svg",
    { class: `sign action-${action}`, viewBox: "0 0 16 16", "aria-hidden": "true" },
    svg("path", { d: ICON_PATHS[action] ?? ICON_PATHS.update }),
  );

/**
 * Describes how a planned change destroys an object. Returns `null` if the change destroys nothing.
 * @param {Item} change
 * @returns {{outcome: string, isCertain: boolean} | null}
 */
export function destruction({ action, may_be_replaced, may_be_deleted, delete_replaced }) {
  if (action === "delete") return { outcome: "will be deleted", isCertain: true };
  if (may_be_replaced) return { outcome: "may be replaced", isCertain: false };
  if (action === "replace") return { outcome: "will be replaced", isCertain: true };
  if (may_be_deleted) return { outcome: "may be deleted", isCertain: false };
  return delete_replaced ? { outcome: "has a replaced object that will be deleted", isCertain: true } : null;
}

/**
 * @param {Item[]} items
 * @param {number} [total] number of changed resources, if `items` is incomplete
 */
export function changes(items, total = items.length) {
  const risk = (/** @type {Item} */ it) => (!destruction(it) ? 0 : it.stateful ? 2 : 1);
  const rank = (/** @type {Item} */ it) => ACTIONS.indexOf(it.action);
  const listed = [...items]
    .sort((a, b) => risk(b) - risk(a) || rank(a) - rank(b) || (a.name < b.name ? -1 : 1))
    .slice(0, MAX_LISTED);
  const creations = items.filter((it) => it.action === "create").length;
  return el(
    "div",
    {},
    el("ul", { class: "changes" }, ...listed.map((it) => item(it, creations))),
    total > listed.length ? el("p", { class: "hint" }, `And ${number(total - listed.length)} more.`) : null,
  );
}

/**
 * @param {string} text
 * @param {string} phase the phase whose colour to use
 */
const tag = (text, phase) => [" ", el("span", { class: `mark tag is-${phase}` }, text)];

/** @param {Item} change */
function heading(change) {
  const { action, may_be_replaced, may_be_deleted, delete_replaced, stateful, drifted } = change;
  return [
    actionIcon(action),
    el("strong", { class: `action-${action}` }, displayLabel(action)),
    " ",
    resourceName(change.name),
    " ",
    // A Terraform address already contains the type.
    !change.name.includes(`${change.type}.`) && el("span", { class: "kind" }, change.type),
    ...(action === "forget" ? tag("kept, but no longer managed", "unwanted") : []),
    ...(may_be_replaced ? tag("may be replaced", "on_hold") : []),
    ...(may_be_deleted ? tag("may be deleted", "on_hold") : []),
    ...(delete_replaced ? tag(`${number(delete_replaced)} replaced to delete`, "on_hold") : []),
    ...(stateful && destruction(change) ? tag("stateful", "failed") : []),
    ...(drifted ? tag(action === "unchanged" ? "drifted, not repaired" : "drifted", "on_hold") : []),
  ];
}

/**
 * @param {Item} change
 * @param {number} creations number of new resources in the list
 */
function item(change, creations) {
  const head = heading(change);
  const reason = change.because ? el("p", { class: "detail hint" }, prose(change.because)) : null;
  if (change.changes.length === 0) return el("li", {}, el("div", { class: "line" }, ...head), reason);
  const isNew = change.action === "create";
  const isLong = (isNew ? creations : change.changes.length) > MAX_EXPANDED;
  return el(
    "li",
    {},
    el(
      "details",
      { open: !isLong || change.changes.some((it) => it.forces_replacement) },
      el("summary", {}, ...head),
      reason,
      el(
        "dl",
        { class: "properties" },
        ...change.changes.flatMap((it) => [
          el("dt", {}, name(it.property)),
          isNew ? el("dd", {}, newValue(it, plannedText(it))) : changedValue(it),
        ]),
      ),
    ),
  );
}

/**
 * Formats the new value of a property, with a placeholder for each unknown part.
 * @param {PropertyChange} change
 */
function plannedText({ after, unknown, unknown_paths = [] }) {
  if (!unknown) return value(after);
  // Without paths, unknown parts are indistinguishable from real nulls.
  if (after === "" || unknown_paths.length === 0 || unknown_paths.includes("")) return UNKNOWN;
  const tree = parse(after);
  // A marker that does not occur in the value, so that only the placeholders lose their quotes.
  let marker = UNKNOWN;
  while (after.includes(marker)) marker += "?";
  for (const pointer of unknown_paths) {
    const keys = pointer.split("/").map((it) => it.replaceAll("~1", "/").replaceAll("~0", "~"));
    const last = keys.pop() ?? "";
    const has = (/** @type {any} */ node, /** @type {string} */ key) =>
      typeof node === "object" && node !== null && Object.hasOwn(node, key);
    const parent = keys.slice(1).reduce((node, key) => (has(node, key) ? node[key] : null), tree);
    if (has(parent, last)) parent[last] = marker;
  }
  return value(JSON.stringify(tree)).replaceAll(`"${marker}"`, UNKNOWN);
}

/** @param {string} text */
const absent = (text) => el("span", { class: "absent" }, text);

/**
 * @param {PropertyChange} change
 * @param {string} text the formatted new value
 */
function newValue({ after, unknown }, text) {
  if (unknown && text === UNKNOWN) return absent(UNKNOWN);
  return after === "" ? absent("not set") : el("ins", {}, text);
}

/** @param {PropertyChange} change */
function changedValue(change) {
  const formatted = [value(change.before), plannedText(change)];
  // Show raw JSON if the values would look identical, such as the number 1 and the string "1".
  const looksIdentical = formatted[0] === formatted[1] && change.before !== change.after && !change.unknown;
  const [before, after] = looksIdentical ? [change.before, change.after] : formatted;
  const isText = before.includes("\n") && after.includes("\n");
  const oldValue = change.before === "" ? absent("not set") : el("del", {}, before);
  return el(
    "dd",
    {},
    ...(isText ? [renderDiff(before, after)].flat() : [oldValue, " → ", newValue(change, after)]),
    ...(change.forces_replacement
      ? tag(`${change.unknown ? "may force" : "forces"} replacement`, "failed")
      : []),
    change.hidden ? el("span", { class: "hint" }, " contains sensitive values") : null,
    ...(change.hidden_change_paths ?? []).flatMap((path) => tag(`hidden value at ${path} differs`, "on_hold")),
  );
}
