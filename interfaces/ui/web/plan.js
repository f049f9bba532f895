// Renders a plan: the totals, the stateful objects at risk, the age of the observations, and each change.

import { changes, destruction } from "./changes.js";
import { el } from "./dom.js";
import { count, name, number, time, resourceName } from "./format.js";
import { planReaders } from "./links.js";

/** @typedef {import("./planning.js").Plan} Plan */
/** @typedef {import("./types.js").PreviewSummary} PreviewSummary */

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
    el("p", { class: "totals" }, totals(summary)),
    statefulWarning(plan),
    unknownGroups(summary.unknown_groups),
    planReaders(summary),
    hasObjects ? observationAge(summary, refresh) : null,
    changes(items, total),
  ];
}

/**
 * Renders the plan of a review, which cannot be refreshed. The review itself has the totals.
 * @param {PreviewSummary} summary
 * @param {Plan["items"]} items
 * @param {Element | null} [graph] goes between the warnings and the list of changes
 */
export function renderStoredPlan(summary, items, graph = null) {
  const atRisk = items.filter((it) => destruction(it));
  return [
    statefulWarning({ items, stateful: atRisk.filter((it) => it.stateful).length }),
    unknownGroups(summary.unknown_groups),
    summary.deferred.length > 0 &&
      el("p", { class: "callout" }, `These blocks need a second plan: ${summary.deferred.join(", ")}`),
    planReaders(summary),
    graph,
    changes(items),
  ];
}

/** @param {PreviewSummary} summary */
const totals = ({ changes, has_changes }) => (has_changes ? changes && `Plan: ${changes}.` : "No changes.");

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
