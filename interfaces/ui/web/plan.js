// Renders a plan and the button that applies it.

import { changes } from "./changes.js";
import { el } from "./dom.js";
import { count, number, displayLabel } from "./words.js";

/** @typedef {import("./types.js").PreviewSummary} PreviewSummary */
/** @typedef {import("./types.js").PreviewResource} PreviewResource */

const ACTIONS = /** @type {const} */ (["create", "update", "replace", "delete", "take_back", "unchanged"]);

/**
 * @param {PreviewSummary} summary
 * @param {PreviewResource[]} items
 * @param {boolean} isNew whether the plan creates the stack
 * @param {() => void} submit
 */
export function renderPlan(summary, items, isNew, submit) {
  const counts = ACTIONS.filter((it) => summary[it] > 0).map(
    (it) => `${number(summary[it])} ${it === "unchanged" ? it : `to ${displayLabel(it)}`}`,
  );
  const isNoOp = ACTIONS.every((it) => it === "unchanged" || summary[it] === 0);
  const approve = el(
    "button",
    { type: "button", class: summary.delete + summary.replace > 0 ? "grave" : "main", click: submit },
    isNew ? "Create stack" : "Apply plan",
  );
  const omitted =
    summary.create + summary.update + summary.replace + summary.delete + summary.take_back - items.length;
  return [
    el("h2", {}, isNoOp ? "No resource changes" : "Planned changes"),
    el("p", {}, counts.join(", ") || "The template declares no resources."),
    changes(items),
    omitted > 0 ? el("p", { class: "hint" }, `${count(omitted, "more change")} not shown.`) : null,
    el(
      "div",
      { class: "buttons approve" },
      approve,
      el(
        "p",
        { class: "hint" },
        isNoOp
          ? "Parameters and outputs may still change."
          : "If the stack has changed since this preview, the plan is rejected and a new plan is shown.",
      ),
    ),
  ];
}
