// What a phase or status looks like: always a sign and a word, never a colour alone.

import { el, svg } from "./dom.js";
import { number, plain } from "./words.js";

/** @typedef {import("./types.js").Phase} Phase */
/** @typedef {import("./types.js").Counts} Counts */

/**
 * What needs somebody comes first.
 * @type {Phase[]}
 */
export const PHASES = ["failed", "on_hold", "in_flight", "unwanted", "ready", "waiting", "settled"];

/** @type {Record<Phase, string>} */
export const MEANING = {
  failed: "its attempts are used up",
  on_hold: "somebody has to say what became of it",
  in_flight: "something is being done to it now",
  unwanted: "it is to go",
  ready: "it could start",
  waiting: "something else comes first",
  settled: "it is as declared",
};

/** Lines in a square of 16. */
const SIGNS = /** @type {Record<string, string>} */ ({
  failed: "M4.5 4.5l7 7M11.5 4.5l-7 7",
  on_hold: "M8 3.5v5.5M8 12v.5",
  in_flight: "M8 2.8a5.2 5.2 0 1 1-5.2 5.2",
  unwanted: "M3.5 8h9",
  ready: "M5.5 3.8l6 4.2-6 4.2z",
  waiting: "M3.5 8h.01M8 8h.01M12.5 8h.01",
  settled: "M3.5 8.5l3 3 6-7",
  paused: "M5.5 4v8M10.5 4v8",
});

/**
 * How the status of a stack is shown, and drift.
 * @type {Record<string, string>}
 */
const STATUS = {
  converging: "in_flight",
  converged: "settled",
  deleting: "unwanted",
  deleted: "unwanted",
  drifted: "on_hold",
};

/**
 * @param {string} kind a phase, or the status of a stack
 */
export function sign(kind) {
  const phase = STATUS[kind] ?? kind;
  const path = svg("path", { d: SIGNS[phase] ?? SIGNS.waiting });
  return svg("svg", { class: `sign is-${phase}`, viewBox: "0 0 16 16", "aria-hidden": "true" }, path);
}

/**
 * A sign with its word.
 * @param {string} kind
 * @param {string} [word] in place of its own
 */
export function badge(kind, word = plain(kind)) {
  return el("span", { class: `badge is-${STATUS[kind] ?? kind}` }, sign(kind), word);
}

/**
 * How many resources are in each phase, as a line that is as long as they are many.
 * @param {Counts} counts
 */
export function bar(counts) {
  const parts = PHASES.filter((phase) => counts[phase] > 0).reverse();
  const text = inWords(counts);
  return el(
    "span",
    { class: "bar", role: "img", "aria-label": text, title: text },
    // However few they are among many, they are seen.
    ...parts.map((phase) =>
      el("span", { class: `is-${phase}`, style: { "flex-grow": String(counts[phase]) } }),
    ),
  );
}

/** @param {Counts} counts */
export function inWords(counts) {
  const parts = PHASES.filter((phase) => counts[phase] > 0);
  return parts.map((phase) => `${number(counts[phase])} ${plain(phase)}`).join(", ") || "no resources";
}

/**
 * The phase that says most of several resources.
 * @param {Counts} counts
 * @returns {Phase}
 */
export const worst = (counts) => PHASES.find((phase) => counts[phase] > 0) ?? "settled";
