// What a change would do, and the button that has exactly that done.

import { changes } from "./changes.js";
import { el } from "./dom.js";
import { count, done, number } from "./words.js";

/** @typedef {import("./types.js").PreviewSummary} PreviewSummary */
/** @typedef {import("./types.js").PreviewResource} PreviewResource */

const ACTIONS = /** @type {const} */ (["create", "update", "replace", "delete", "take_back", "unchanged"]);

/**
 * @param {PreviewSummary} summary
 * @param {PreviewResource[]} items
 * @param {boolean} isNew there is no such stack yet
 * @param {() => void} submit
 */
export function planned(summary, items, isNew, submit) {
  const counts = ACTIONS.filter((it) => summary[it] > 0).map((it) => `${number(summary[it])} ${done(it)}`);
  const isSame = ACTIONS.every((it) => it === "unchanged" || summary[it] === 0);
  const approve = el(
    "button",
    { type: "button", class: summary.delete + summary.replace > 0 ? "grave" : "main", click: submit },
    isNew ? "Make it exactly so" : "Change it exactly so",
  );
  const left =
    summary.create + summary.update + summary.replace + summary.delete + summary.take_back - items.length;
  return [
    el("h2", {}, isSame ? "Nothing would change" : "What would change"),
    el("p", {}, counts.join(", ") || "It declares no resources."),
    changes(items),
    left > 0 ? el("p", { class: "hint" }, `${count(left, "more change")} of the same kinds.`) : null,
    el(
      "div",
      { class: "buttons approve" },
      approve,
      el(
        "p",
        { class: "hint" },
        isSame
          ? "Parameters and outputs may differ nevertheless."
          : "If the stack has changed in the meantime, this is refused, and you see what would change then.",
      ),
    ),
  ];
}
