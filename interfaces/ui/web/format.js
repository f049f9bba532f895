// Formats numbers, times, names and values for display.

import { withAddresses } from "./address.js";
import { now } from "./api.js";
import { el, escapeInvisible } from "./dom.js";

const NUMBERS = new Intl.NumberFormat("en");
const TIMES = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

const CLOCK = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

/** API values that are displayed under a different name. */
const LABELS = new Map([
  ["take_back", "reuse"],
  ["taken_back", "reused"],
  ["looked", "refreshed"],
]);

/** Time units, each with the factor to the next larger unit. */
const UNITS = /** @type {const} */ ([
  ["s", 60],
  ["min", 60],
  ["h", 24],
  ["d", Infinity],
]);

/** @param {number} value */
export const number = (value) => NUMBERS.format(value);

/**
 * Formats a count with its noun: `1 stack`, `1,200 stacks`.
 * @param {number} value
 * @param {string} singular
 * @param {string} [plural]
 */
export const count = (value, singular, plural = `${singular}s`) =>
  `${number(value)} ${value === 1 ? singular : plural}`;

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
 * Renders a relative time that updates periodically, with the absolute time as a tooltip.
 * @param {number} ms
 */
export function time(ms) {
  if (!ms) return null;
  const date = new Date(ms);
  return el("time", { datetime: date.toISOString(), title: TIMES.format(date) }, ago(ms));
}

/**
 * Renders an absolute time, for chronological lists.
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
 * Renders a user-supplied name in a `<bdi>`, so that its text direction does not affect the surrounding text.
 * @param {string} text
 * @param {string} [kind]
 */
export const name = (text, kind = "name") =>
  // Escape sequences must be displayed left to right.
  el("bdi", { class: kind, dir: escapeInvisible(text) === text ? null : "ltr" }, text);

/**
 * Returns a stack's name, with its namespace if that is not the default one.
 * @param {import("./types.js").StackName} stack
 */
export const stackLabel = (stack) => (stack.namespace === "default" ? stack.name : `${stack.namespace}/${stack.name}`);

/**
 * Renders the same text as `stackLabel`.
 * @param {import("./types.js").StackName} stack
 */
export const stackName = (stack) => [
  stack.namespace === "default" ? null : name(`${stack.namespace}/`, "namespace"),
  name(stack.name),
];

/**
 * Renders the name of a resource, or its address if the stack was created from a Terraform configuration.
 * @param {string} text
 */
export const resourceName = (text) => name(withAddresses(text));

/**
 * Renders a message from the member, with the parts between backticks as code.
 * @param {string} [text]
 */
export const prose = (text = "") =>
  text === ""
    ? null
    : el("span", { class: "prose" }, ...text.split(/`([^`\n]+)`/).map((it, at) => (at % 2 ? el("code", {}, it) : it)));

/**
 * Renders " by NAME" for an entry of the audit log, without the caller's network address.
 * @param {{by: string} | undefined} entry
 */
export const byAuthor = (entry) => (entry?.by ? [" by ", name(entry.by.replace(/, from [\d.:a-f]+$/, ""), "by")] : []);

/**
 * Returns the display label for an API value, such as `in_flight`.
 * @param {string} apiValue
 */
export const displayLabel = (apiValue) => LABELS.get(apiValue) ?? apiValue.replaceAll("_", " ");

/**
 * Past-tense labels for actions.
 * @type {Record<string, string>}
 */
const PAST_TENSE = {
  create: "created",
  update: "updated",
  replace: "replaced",
  take_back: "reused",
  delete: "deleted",
  rollback: "rolled back",
  pause: "paused",
  resume: "resumed",
  cancel: "cancelled",
  check: "checked",
};

/** @param {string} action */
export const pastTense = (action) => PAST_TENSE[action] ?? displayLabel(action);

/**
 * Renders a value, collapsed by default if it is sensitive.
 * @param {string} json
 * @param {boolean} isSecret
 */
export const secret = (json, isSecret) =>
  isSecret
    ? el("details", { class: "secret" }, el("summary", {}, "hidden"), el("code", {}, value(json)))
    : el("code", {}, value(json));

/**
 * Renders an output value. HTTP and HTTPS URLs become links.
 * @param {string} json
 * @param {boolean} isSecret
 */
export function output(json, isSecret) {
  const text = value(json);
  if (isSecret || !/^https?:\/\/[^\s]+$/.test(text) || escapeInvisible(text) !== text)
    return secret(json, isSecret);
  return el("a", { href: text, target: "_blank", rel: "noopener noreferrer" }, el("code", {}, text));
}

/**
 * Parses JSON so that `JSON.stringify` can reproduce it. Integers above 2^53 keep their precision if the
 * browser supports `JSON.rawJSON`.
 * @param {string} json
 * @returns {any}
 */
export function parse(json) {
  const { rawJSON } = /** @type {{rawJSON?: (text: string) => object}} */ (JSON);
  // Avoid the reviver if possible, because it makes parsing a large template several times slower.
  if (!rawJSON || !/\d{16}/.test(json)) return JSON.parse(json);
  return JSON.parse(json, (_, it, /** @type {any} */ read = {}) =>
    Number.isInteger(it) && !Number.isSafeInteger(it) ? rawJSON(read.source) : it,
  );
}

/**
 * Formats JSON for display: strings without quotes, and other values indented if they are long.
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
