// Cluster throughput over the last hour.

import { el, svg } from "./dom.js";
import { count, duration, number } from "./format.js";
import { badge } from "./phases.js";

/** Chart height in SVG units. */
const HEIGHT = 40;
/** Candidate time ranges in minutes. The chart uses the shortest range that covers all data. */
const RANGES_MINUTES = [10, 30, 60];
/** Window over which the current rate is averaged. */
const RATE_WINDOW_MS = 30_000;

/** @typedef {{from_ms: number, done: number, failed: number}} Step */
/** @typedef {{since_ms: number, now_ms: number, step_ms: number, steps: Step[], queue_age_ms: number}} Activity */

/** @param {Activity} activity */
export function rates(activity) {
  const { since_ms, now_ms, step_ms, steps, queue_age_ms } = activity;
  const from = Math.max(since_ms, now_ms - (now_ms % step_ms) - RATE_WINDOW_MS);
  const recent = steps.filter((it) => it.from_ms >= from);
  const rate = (/** @type {"done" | "failed"} */ key) =>
    perSecond(sum(recent, key), Math.max(step_ms, now_ms - from));
  const peak = Math.max(0, ...steps.map((it) => it.done + it.failed));
  const queueSummary =
    queue_age_ms >= 1000
      ? `Ready actions have been queued for ${duration(queue_age_ms)}.`
      : "No actions are queued.";
  const totals = `In the last ${duration(now_ms - since_ms)}: ${count(sum(steps, "done"), "object")} created, updated or deleted, ${count(sum(steps, "failed"), "attempt")} failed.`;
  return [
    el(
      "p",
      {},
      el("strong", {}, `${rate("done")} completed, ${rate("failed")} failed`),
      ` (peak: ${perSecond(peak, step_ms)}). ${queueSummary}`,
    ),
    peak > 0 ? chart(activity, peak, totals) : null,
    el("p", { class: "hint" }, totals),
  ];
}

/**
 * Draws a bar per time step, with the present at the right edge. Labels are outside the SVG, because the SVG
 * is stretched.
 * @param {Activity} activity
 * @param {number} peak highest number of actions in any step
 * @param {string} label
 */
function chart({ since_ms, now_ms, step_ms, steps }, peak, label) {
  const minutes = RANGES_MINUTES.find((it) => it * 60_000 >= now_ms - since_ms) ?? 60;
  const width = (minutes * 60_000) / step_ms;
  const top = roundUp((peak * 1000) / step_ms);
  const xOf = (/** @type {number} */ ms) => width - 1 - Math.floor((now_ms - ms) / step_ms);
  const bars = steps.flatMap((it) => {
    const [done, failed] = [it.done, it.failed].map((actions) => ((actions * 1000) / step_ms / top) * HEIGHT);
    const bar = { x: xOf(it.from_ms), width: 0.85 };
    // Enforce a minimum height, so that one failure among thousands of actions is visible.
    const failedHeight = failed > 0 ? Math.max(failed, 1) : 0;
    return [
      svg("rect", { ...bar, class: "is-settled", y: HEIGHT - done, height: done }),
      svg("rect", {
        ...bar,
        class: "is-failed",
        y: Math.max(0, HEIGHT - done - failedHeight),
        height: failedHeight,
      }),
    ];
  });
  // Shade the time before the member started, to distinguish missing data from no activity.
  const unknown = svg("rect", { width: Math.max(0, xOf(since_ms)), height: HEIGHT });
  const lines = svg("path", { d: [0, HEIGHT / 2, HEIGHT].map((y) => `M0 ${y}H${width}`).join("") });
  const axis = (/** @type {string} */ kind, /** @type {string[]} */ ticks) =>
    el("div", { class: kind }, ...ticks.map((it) => el("span", {}, it)));
  const scale = [top, top / 2].map((it) => `${number(it)}/s`);
  return el(
    "div",
    { class: "chart", role: "img", "aria-label": `Throughput over the last ${minutes} minutes. ${label}` },
    axis("scale", [...scale, "0"]),
    svg(
      "svg",
      { viewBox: `0 0 ${width} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      unknown,
      lines,
      ...bars,
    ),
    axis("times", [`${minutes} min ago`, `${minutes / 2} min ago`, "now"]),
    el(
      "div",
      { class: "legend" },
      badge("settled", "completed"),
      badge("failed"),
      xOf(since_ms) > 0 && "shaded: no data",
    ),
  );
}

/**
 * Rounds up to an axis maximum whose half is also a round number.
 * @param {number} rate
 */
function roundUp(rate) {
  const power = 10 ** Math.floor(Math.log10(rate));
  return ([1, 2, 4, 6, 8].find((it) => it * power >= rate) ?? 10) * power;
}

/**
 * @param {Step[]} steps
 * @param {"done" | "failed"} key
 */
const sum = (steps, key) => steps.reduce((all, it) => all + it[key], 0);

/**
 * @param {number} actions
 * @param {number} ms
 */
function perSecond(actions, ms) {
  const rate = (actions * 1000) / ms;
  return `${rate >= 10 || rate === 0 ? number(Math.round(rate)) : rate.toPrecision(2)}/s`;
}
