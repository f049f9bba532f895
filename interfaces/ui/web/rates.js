// How much the cluster got done in the last hour.

import { el, svg } from "./dom.js";
import { badge } from "./phases.js";
import { count, duration, number } from "./words.js";

/** Of the drawing, in its own units. */
const HEIGHT = 40;
/** Minutes that it may cover: the first that has room for all that is known. */
const SPANS = [10, 30, 60];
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
 * A bar for each step, with the present at the right edge. The labels are no part of the drawing, which is stretched.
 * @param {Activity} activity
 * @param {number} most actions in one step
 * @param {string} label
 */
function chart({ since_ms, now_ms, step_ms, steps }, most, label) {
  const minutes = SPANS.find((it) => it * 60_000 >= now_ms - since_ms) ?? 60;
  const width = (minutes * 60_000) / step_ms;
  const top = roundUp((most * 1000) / step_ms);
  const place = (/** @type {number} */ ms) => width - 1 - Math.floor((now_ms - ms) / step_ms);
  const bars = steps.flatMap((it) => {
    const [done, failed] = [it.done, it.failed].map((actions) => ((actions * 1000) / step_ms / top) * HEIGHT);
    const bar = { x: place(it.from_ms), width: 0.85 };
    // One failure among thousands is seen.
    const seen = failed > 0 ? Math.max(failed, 1) : 0;
    return [
      svg("rect", { ...bar, class: "is-settled", y: HEIGHT - done, height: done }),
      svg("rect", { ...bar, class: "is-failed", y: Math.max(0, HEIGHT - done - seen), height: seen }),
    ];
  });
  // Of the time before the member was started, nothing is known: that is not the same as no work.
  const unknown = svg("rect", { width: Math.max(0, place(since_ms)), height: HEIGHT });
  const lines = svg("path", { d: [0, HEIGHT / 2, HEIGHT].map((y) => `M0 ${y}H${width}`).join("") });
  const axis = (/** @type {string} */ kind, /** @type {string[]} */ marks) =>
    el("div", { class: kind }, ...marks.map((it) => el("span", {}, it)));
  const scale = [top, top / 2].map((it) => `${number(it)}/s`);
  return el(
    "div",
    { class: "chart", role: "img", "aria-label": `Rates of the last ${minutes} minutes. ${label}` },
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
      badge("settled", "done"),
      badge("failed"),
      place(since_ms) > 0 && "shaded: not known",
    ),
  );
}

/**
 * The next number that is easily read on a scale, as is its half.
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
