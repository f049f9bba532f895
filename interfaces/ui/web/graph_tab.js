// The Graph tab: the dependency graph, with a side panel for the stack's blockers or the selected resource.

import { call } from "./api.js";
import { explain, renderDrifted, renderStackBlockers } from "./blockers.js";
import { el, render } from "./dom.js";
import { findDrifted, isOutOfSync } from "./drift.js";
import { name, output, prose } from "./format.js";
import { stackGraph, withNames } from "./graph_stack.js";
import { poll } from "./live.js";
import { errorView } from "./notice.js";
import { resourcePanel } from "./resource.js";
import { toStack } from "./route.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").Overview} Overview */
/** @typedef {import("./types.js").Explanation} Explanation */
/** @typedef {import("./stack.js").Context} Context */
/** @typedef {import("./stack.js").StackRoute} StackRoute */

const EXPLAIN_INTERVAL_MS = 1000;
/** Interval between checks for whether the graph needs reloading. */
const TICK_MS = 250;
/** Reload interval when no events arrive. Extended for stacks whose overview is slow to compute. */
const IDLE_RELOAD_MS = 5000;
/** Maximum number of outputs in the side panel. The Outputs tab lists all of them. */
const MAX_OUTPUTS = 6;

/**
 * @param {Context} context
 * @param {StackRoute} route
 * @returns {import("./stack.js").StackView}
 */
export function graphView({ ref, stack, checked, signal }, route) {
  /** @type {Overview | null} */
  let overview = null;
  /** @type {Explanation | null} */
  let explanation = null;
  /** @type {{name: string, panel: ReturnType<typeof resourcePanel>, controller: AbortController} | null} */
  let open = null;
  let isDue = true;
  let drawnAt = 0;
  let fetchMs = 0;
  /** @type {import("./types.js").Resource[]} */
  let drifted = [];
  /** The stack's drift count when `drifted` was fetched. */
  let driftCount = 0;
  /** Set by a drift event, because the drifted resources can change while their count stays the same. */
  let hasNewDrift = false;

  const drawing = stackGraph(ref, signal);
  const loading = el("p", { class: "hint" }, "Loading");
  const summaryPanel = el("section", { class: "panel", "aria-labelledby": "summary-title" });
  const side = el("div", { class: "side" }, summaryPanel);
  const element = el(
    "div",
    { class: "graph-tab" },
    side,
    el("div", { class: "canvas" }, loading, drawing.element),
  );

  function draw() {
    const current = stack();
    if (!current) return;
    const isDone = current.status === "converged";
    // Discard the explanation, so that it is not shown for the next change.
    if (isDone) explanation = null;
    const { failed, on_hold, in_flight } = current.counts;
    const isInProgress = failed + on_hold === 0 && in_flight > 0 && current.status !== "paused";
    const quietTitle = current.sync === "in_sync" ? "Up to date" : "Last change applied";
    const convergedTitle = isOutOfSync(current) ? "Drift detected" : quietTitle;
    const title = isDone ? convergedTitle : isInProgress ? "In progress" : "Blocked by";
    const reasons = isDone
      ? outputs(current)
      : explanation
        ? renderStackBlockers(current, explanation, overview)
        : [el("p", { class: "hint" }, "Loading")];
    render(
      summaryPanel,
      el("h2", { id: "summary-title", tabindex: "-1" }, title),
      ...reasons,
      ...renderDrifted(ref, drifted, driftCount),
    );
  }

  /** @param {string} resource */
  function select(resource) {
    drawing.select(resource);
    if (resource === (open?.name ?? "")) return;
    open?.controller.abort();
    open = null;
    if (!resource) {
      side.replaceChildren(summaryPanel);
      return;
    }
    const controller = new AbortController();
    signal.addEventListener("abort", () => controller.abort(), { signal: controller.signal });
    const differences = () => checked()?.drifts.find((it) => it.resource === resource)?.differences ?? [];
    open = {
      name: resource,
      panel: resourcePanel({ ref, stack, signal: controller.signal }, resource, differences),
      controller,
    };
    side.replaceChildren(open.panel.element);
  }

  /** @param {Stack} current */
  function outputs(current) {
    const shown = current.outputs.slice(0, MAX_OUTPUTS);
    if (isOutOfSync(current) || shown.length === 0) return [];
    const more = current.outputs.length - shown.length;
    return [
      el(
        "dl",
        { class: "outputs" },
        ...shown.flatMap((it) => [
          el("dt", {}, name(it.name)),
          el("dd", {}, it.error ? el("span", { class: "absent" }, prose(it.error)) : output(it.json, it.sensitive)),
        ]),
      ),
      more > 0 ? el("p", {}, el("a", { href: toStack(ref, "outputs") }, `${more} more`)) : null,
    ];
  }

  // Poll the explanation separately, because it arrives sooner than the graph of a large stack.
  poll(signal, async () => {
    const status = stack()?.status;
    if (!status || status === "converged" || status === "deleted" || open) return TICK_MS;
    explanation = await explain(ref, overview, signal);
    draw();
    return EXPLAIN_INTERVAL_MS;
  }).catch((error) => render(summaryPanel, errorView(error)));

  // Fetch the overview after events instead of streaming it: over plain HTTP, all windows share the browser's
  // six connections per host.
  poll(signal, async () => {
    const current = stack();
    if (current?.status === "deleted") return EXPLAIN_INTERVAL_MS;
    if (
      (isDue && Date.now() - drawnAt > 2 * fetchMs) ||
      Date.now() - drawnAt > Math.max(IDLE_RELOAD_MS, 20 * fetchMs)
    ) {
      isDue = false;
      const startedAt = Date.now();
      const fetched = await call("Stacks/Overview", ref, signal);
      overview = withNames(fetched);
      drawnAt = Date.now();
      // Back off in proportion to the response time, which is long for very large stacks.
      fetchMs = drawnAt - startedAt;
      // For a large stack, the member may first return the cached overview of an older revision.
      isDue ||= overview.revision < (stack()?.revision ?? 0);
      loading.textContent = "This stack has no resources.";
      loading.hidden = overview.nodes.length > 0;
      drawing.set(fetched);
      draw();
    }
    if (current && (hasNewDrift || current.drifted !== driftCount)) {
      hasNewDrift = false;
      drifted = await findDrifted(ref, current.drifted, signal);
      driftCount = current.drifted;
      draw();
    }
    return TICK_MS;
  }).catch((error) => loading.replaceWith(errorView(error)));

  select(route.resource);
  return {
    element,
    changed() {
      isDue = true;
      draw();
    },
    onEvent(event) {
      isDue = true;
      hasNewDrift ||= event.kind === "drifted";
      open?.panel.add(event);
    },
    move(next) {
      const before = open?.name ?? "";
      select(next.resource);
      // When the resource panel closes, return the focus to the resource's node.
      const key = CSS.escape(before);
      const back = /** @type {HTMLElement | null} */ (element.querySelector(`li[data-key^="${key} "] a`));
      const heading = /** @type {HTMLElement | null} */ (side.querySelector("h2"));
      (next.resource ? heading : (back ?? heading))?.focus();
    },
  };
}
