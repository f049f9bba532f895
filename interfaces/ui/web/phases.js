// Renders phases and statuses. Each has an icon and a label, so that colour is never the only cue.

import { el, svg } from "./dom.js";
import { number, displayLabel } from "./format.js";

/** @typedef {import("./types.js").Phase} Phase */
/** @typedef {import("./types.js").Counts} Counts */

/**
 * All phases, most urgent first.
 * @type {Phase[]}
 */
export const PHASES = ["failed", "on_hold", "in_flight", "unwanted", "ready", "waiting", "settled"];

/** @type {Record<Phase, string>} */
export const PHASE_DESCRIPTIONS = {
  failed: "retries exhausted",
  on_hold: "needs an operator's decision",
  in_flight: "action in progress",
  unwanted: "pending deletion",
  ready: "ready to start",
  waiting: "blocked by a prerequisite",
  settled: "up to date with its definition",
};

/** SVG paths for a 16 × 16 view box. */
const ICON_PATHS = /** @type {Record<string, string>} */ ({
  failed: "M4.5 4.5l7 7M11.5 4.5l-7 7",
  on_hold: "M8 3.5v5.5M8 12v.5",
  in_flight: "M8 2.8a5.2 5.2 0 1 1-5.2 5.2",
  unwanted: "M3.5 8h9",
  ready: "M5.5 3.8l6 4.2-6 4.2z",
  waiting: "M3.5 8h.01M8 8h.01M12.5 8h.01",
  settled: "M3.5 8.5l3 3 6-7",
  paused: "M5.5 4v8M10.5 4v8",
  missing: "M8 3a5 5 0 1 0 0 10a5 5 0 0 0 0-10M4.5 11.5l7-7",
});

/**
 * Maps stack statuses and sync statuses to the phase whose icon and colour they use.
 * @type {Record<string, string>}
 */
const PHASE_BY_STATUS = {
  converging: "in_flight",
  converged: "settled",
  deleting: "unwanted",
  deleted: "unwanted",
  drifted: "on_hold",
  in_sync: "settled",
  not_checked: "waiting",
};

/**
 * @param {string} kind a phase, or the status of a stack
 */
export function icon(kind) {
  const phase = PHASE_BY_STATUS[kind] ?? kind;
  const path = svg("path", { d: ICON_PATHS[phase] ?? ICON_PATHS.waiting });
  return svg("svg", { class: `sign is-${phase}`, viewBox: "0 0 16 16", "aria-hidden": "true" }, path);
}

/**
 * Renders an icon with a label.
 * @param {string} kind
 * @param {string} [text] overrides the default label
 */
export function badge(kind, text = displayLabel(kind)) {
  return el("span", { class: `badge is-${PHASE_BY_STATUS[kind] ?? kind}` }, icon(kind), text);
}

/**
 * Renders a stacked bar with a segment per phase, proportional to its number of resources.
 * @param {Counts} counts
 * @param {number} [drifted] number of settled resources that have drifted, which get their own segment
 */
export function bar(counts, drifted = 0) {
  const settled = Math.max(0, counts.settled - drifted);
  const sizes = { ...counts, settled, drifted: counts.settled - settled };
  const order = /** @type {(Phase | "drifted")[]} */ ([...PHASES.slice(0, -1), "drifted", "settled"]);
  const parts = order.filter((phase) => sizes[phase] > 0).reverse();
  const text = describeCounts(counts);
  return el(
    "span",
    { class: "bar", role: "img", "aria-label": text, title: text },
    // Every non-empty phase gets a visible segment, however small its share.
    ...parts.map((phase) =>
      el("span", { class: `is-${phase}`, style: { "flex-grow": String(sizes[phase]) } }),
    ),
  );
}

/** @param {Counts} counts */
export function describeCounts(counts) {
  const parts = PHASES.filter((phase) => counts[phase] > 0);
  return parts.map((phase) => `${number(counts[phase])} ${displayLabel(phase)}`).join(", ") || "no resources";
}

/**
 * Returns the most urgent phase in a group of resources.
 * @param {Counts} counts
 * @returns {Phase}
 */
export const mostUrgentPhase = (counts) => PHASES.find((phase) => counts[phase] > 0) ?? "settled";
