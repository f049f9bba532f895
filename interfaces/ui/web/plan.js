// Renders a plan: the totals, the stateful objects at risk, the age of the observations, and each change.

import { changes, destruction } from "./changes.js";
import { el } from "./dom.js";
import { count, name, number, displayLabel, time, resourceName } from "./format.js";

/** @typedef {import("./planning.js").Plan} Plan */
/** @typedef {import("./types.js").PreviewSummary} PreviewSummary */

const ACTIONS = /** @type {const} */ (["create", "update", "replace", "delete", "take_back", "import"]);
/** Maximum number of names in a warning. The list of changes has the rest. */
const MAX_NAMED = 10;

/**
 * @param {Plan} plan
 * @param {() => void} refresh plans again after reading every object
 */
export function renderPlan(plan, refresh) {
  const { request, summary, items, total } = plan;
  const hasObjects = !["VERB_CREATE", "VERB_DELETE"].includes(request.header.verb);
  return [
    el("p", { class: "totals" }, totals(plan)),
    statefulWarning(plan),
    unknownGroups(summary.unknown_groups),
    hasObjects ? observationAge(summary, refresh) : null,
    changes(items, total),
  ];
}

/**
 * Renders the plan of a review, which cannot be refreshed.
 * @param {PreviewSummary} summary
 * @param {Plan["items"]} items
 */
export function renderStoredPlan(summary, items) {
  const atRisk = items.filter((it) => destruction(it));
  return [
    el("p", { class: "totals" }, totals({ summary, destructive: atRisk.length })),
    statefulWarning({ items, stateful: atRisk.filter((it) => it.stateful).length }),
    unknownGroups(summary.unknown_groups),
    changes(items),
  ];
}

/** @param {Pick<Plan, "summary" | "destructive">} plan */
function totals({ summary, destructive }) {
  const phrase = (/** @type {number} */ value, /** @type {string} */ text) =>
    value > 0 ? [`${number(value)} ${text}`] : [];
  const actions = ACTIONS.flatMap((it) => phrase(summary[it], `to ${displayLabel(it)}`));
  const counts = [...actions, ...phrase(summary.unchanged, "unchanged")].join(", ");
  const caveats = [
    ...phrase(summary.may_replace, "may be replaced"),
    ...phrase(summary.may_delete, "may be deleted"),
    ...phrase(summary.drifted, "drifted"),
  ].join(", ");
  const isIdle = actions.length + destructive + summary.unknown_groups.length === 0;
  const verdict = !isIdle ? "" : summary.has_changes ? "No resource changes." : "No changes.";
  return [verdict, counts && `${counts}.`, caveats && `Of these, ${caveats}.`].filter(Boolean).join(" ");
}

/** @param {Pick<Plan, "items" | "stateful">} plan */
function statefulWarning({ items, stateful }) {
  if (stateful === 0) return null;
  const atRisk = items.filter((it) => it.stateful && destruction(it));
  const isCertain = atRisk.every((it) => destruction(it)?.isCertain);
  return el(
    "div",
    { class: "danger", role: "alert" },
    el(
      "p",
      {},
      el(
        "strong",
        {},
        `This plan destroys ${isCertain ? "" : "up to "}${count(stateful, "stateful object")}.`,
      ),
      " Data in a destroyed object cannot be recovered.",
    ),
    el(
      "ul",
      {},
      ...atRisk.slice(0, MAX_NAMED).map((it) => el("li", {}, resourceName(it.name), ` ${destruction(it)?.outcome}`)),
      stateful > MAX_NAMED ? el("li", {}, `and ${number(stateful - MAX_NAMED)} more`) : null,
    ),
  );
}

/** @param {string[]} groups */
function unknownGroups(groups) {
  if (groups.length === 0) return null;
  return el(
    "p",
    { class: "callout" },
    "The members of ",
    ...groups.slice(0, MAX_NAMED).flatMap((it, at) => [at > 0 && ", ", name(it)]),
    groups.length > MAX_NAMED ? ` and ${count(groups.length - MAX_NAMED, "other group")}` : null,
    " are known after apply.",
  );
}

/**
 * @param {PreviewSummary} summary
 * @param {() => void} refresh
 */
function observationAge({ refreshed, observed_ms }, refresh) {
  if (refreshed) return el("p", { class: "hint observed" }, "All objects were read for this plan.");
  return el(
    "p",
    { class: "hint observed" },
    ...(observed_ms
      ? ["Unchanged objects were last read ", time(observed_ms), ". "]
      : ["Unchanged objects were not read, and may have drifted. "]),
    el("button", { type: "button", class: "link", click: refresh }, "Refresh all"),
  );
}
