// Numbers, times and names as people read them.

import { now } from "./api.js";
import { el, shown } from "./dom.js";

const NUMBERS = new Intl.NumberFormat("en");
const TIMES = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

const CLOCK = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

/** Each unit with how many of it make the next one. */
const UNITS = /** @type {const} */ ([
  ["s", 60],
  ["min", 60],
  ["h", 24],
  ["d", Infinity],
]);

/** @param {number} value */
export const number = (value) => NUMBERS.format(value);

/**
 * `1 stack`, `1,200 stacks`.
 * @param {number} value
 * @param {string} one
 * @param {string} [many]
 */
export const count = (value, one, many = `${one}s`) => `${number(value)} ${value === 1 ? one : many}`;

/** @param {number} ms */
export function duration(ms) {
  let value = Math.max(0, Math.round(ms / 1000));
  for (const [unit, size] of UNITS) {
    if (value < size) return `${value} ${unit}`;
    value = Math.floor(value / size);
  }
  return "";
}

/** @param {number} ms */
const ago = (ms) => (now() - ms < 1500 ? "just now" : `${duration(now() - ms)} ago`);

/**
 * How long ago something was, with the time itself. It is kept right while it is shown.
 * @param {number} ms
 */
export function time(ms) {
  if (!ms) return null;
  const date = new Date(ms);
  return el("time", { datetime: date.toISOString(), title: TIMES.format(date) }, ago(ms));
}

/**
 * When something was, for lists in which the order says how long ago.
 * @param {number} ms
 */
export function clock(ms) {
  const date = new Date(ms);
  const isToday = date.toDateString() === new Date(now()).toDateString();
  const text = isToday ? CLOCK.format(date) : `${DAY.format(date)} ${CLOCK.format(date).slice(0, 5)}`;
  return el(
    "time",
    { class: "clock", datetime: date.toISOString(), title: `${TIMES.format(date)}, ${ago(ms)}` },
    text,
  );
}

setInterval(() => {
  for (const element of document.querySelectorAll("time:not(.clock)")) {
    const text = ago(Date.parse(element.getAttribute("datetime") ?? ""));
    if (element.textContent !== text) element.textContent = text;
  }
}, 5000);

/**
 * A name that somebody gave: whichever way it is written, what stands around it keeps its place.
 * @param {string} text
 * @param {string} [kind]
 */
export const name = (text, kind = "name") =>
  // What is written out is read from the left.
  el("bdi", { class: kind, dir: shown(text) === text ? null : "ltr" }, text);

/**
 * A word of the protocol, such as `in_flight`.
 * @param {string} word
 */
export const plain = (word) => word.replaceAll("_", " ");

/**
 * What somebody asked for, as what was done.
 * @type {Record<string, string>}
 */
const DONE = {
  create: "created",
  update: "changed",
  replace: "replaced",
  take_back: "taken back",
  delete: "deleted",
  rollback: "rolled back",
  pause: "paused",
  resume: "resumed",
  cancel: "cancelled",
  check: "checked",
};

/** @param {string} action */
export const done = (action) => DONE[action] ?? plain(action);

/**
 * A value that not everybody beside somebody should read.
 * @param {string} json
 * @param {boolean} isSecret
 */
export const secret = (json, isSecret) =>
  isSecret
    ? el("details", { class: "secret" }, el("summary", {}, "hidden"), el("code", {}, value(json)))
    : el("code", {}, value(json));

/**
 * An output; one that is an address can be followed.
 * @param {string} json
 * @param {boolean} isSecret
 */
export function output(json, isSecret) {
  const text = value(json);
  if (isSecret || !/^https?:\/\/[^\s]+$/.test(text) || shown(text) !== text) return secret(json, isSecret);
  return el("a", { href: text, target: "_blank", rel: "noopener noreferrer" }, el("code", {}, text));
}

/**
 * JSON text as values, for `JSON.stringify` to write again. Whole numbers beyond 2^53 keep their digits where the browser can do that.
 * @param {string} json
 * @returns {any}
 */
export function parse(json) {
  const { rawJSON } = /** @type {{rawJSON?: (text: string) => object}} */ (JSON);
  // Looking at each value makes a large template several times slower to read.
  if (!rawJSON || !/\d{16}/.test(json)) return JSON.parse(json);
  return JSON.parse(json, (_, it, /** @type {any} */ read = {}) =>
    Number.isInteger(it) && !Number.isSafeInteger(it) ? rawJSON(read.source) : it,
  );
}

/**
 * JSON text as it is read best: a text as itself, anything else on several lines if it is long.
 * @param {string} json
 */
export function value(json) {
  if (json === "") return "";
  try {
    const parsed = parse(json);
    if (typeof parsed === "string") return parsed;
    const short = JSON.stringify(parsed);
    return short.length <= 60 ? short : JSON.stringify(parsed, null, 2);
  } catch {
    return json;
  }
}
