// How much the cluster got done in the last hour.

import { el, svg } from "./dom.js";
import { count, duration, number } from "./words.js";

/** Of the drawing: its height, and how many steps it has room for at least. */
const [HEIGHT, MIN_STEPS] = [40, 30];
/** The present rate is that of so much time. */
const LATELY_MS = 30_000;

/** @typedef {{from_ms: number, done: number, failed: number}} Step */
/** @typedef {{since_ms: number, now_ms: number, step_ms: number, steps: Step[], queue_age_ms: number}} Activity */

/** @param {Activity} activity */
export function rates(activity) {
  const { since_ms, now_ms, step_ms, steps, queue_age_ms } = activity;
  const from = Math.max(since_ms, now_ms - (now_ms % step_ms) - LATELY_MS);
  const lately = steps.filter((it) => it.from_ms >= from);
  const rate = (/** @type {"done" | "failed"} */ key) =>
    perSecond(sum(lately, key), Math.max(step_ms, now_ms - from));
  const most = Math.max(0, ...steps.map((it) => it.done + it.failed));
  const waits =
    queue_age_ms >= 1000
      ? `What could start has waited for ${duration(queue_age_ms)}.`
      : "Nothing waits for an engine.";
  const all = `In the last ${duration(now_ms - since_ms)}: ${count(sum(steps, "done"), "object")} made, changed or deleted, ${count(sum(steps, "failed"), "attempt")} failed.`;
  return [
    el(
      "p",
      {},
      el("strong", {}, `${rate("done")} done, ${rate("failed")} failed`),
      ` now, ${perSecond(most, step_ms)} at most. ${waits}`,
    ),
    most > 0 ? chart(activity, most, all) : null,
    el("p", { class: "hint" }, all),
  ];
}

/**
 * A bar for each step, with the present at the right edge.
 * @param {Activity} activity
 * @param {number} most
 * @param {string} label
 */
function chart({ since_ms, now_ms, step_ms, steps }, most, label) {
  const ago = (/** @type {number} */ ms) => Math.floor((now_ms - ms) / step_ms) + 1;
  const width = Math.max(MIN_STEPS, ago(since_ms));
  const bars = steps.flatMap((it) => {
    const [done, failed] = [it.done, it.failed].map((actions) => (actions / most) * HEIGHT);
    const bar = { x: width - ago(it.from_ms), width: 0.85 };
    return [
      svg("rect", { ...bar, class: "does-create", y: HEIGHT - done, height: done }),
      svg("rect", { ...bar, class: "is-failed", y: HEIGHT - done - failed, height: failed }),
    ];
  });
  const viewBox = `0 0 ${width} ${HEIGHT}`;
  return svg(
    "svg",
    { class: "chart", viewBox, preserveAspectRatio: "none", role: "img", "aria-label": label },
    ...bars,
  );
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
