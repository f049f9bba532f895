// Objects that are no longer as they were made, and are left so. They count as settled: only the member's reasons tell of them.

import { call } from "./api.js";

/** @typedef {import("./types.js").Difference} Difference */
/** @typedef {import("./types.js").Resource} Resource */

/** Pages of resources that are looked through; of the others, the events tell. */
const PAGES = 5;

/** JSON without white space, but for that in its texts. */
const VALUE = String.raw`(?:"(?:[^"\\]|\\.)*"|[^" ])+?`;
const DIFFERENCE = new RegExp(
  String.raw` (/\S*): (?:should be (${VALUE}), is (${VALUE})|a hidden value differs)(?=; |$)`,
  "g",
);

/**
 * How many of its resources have drifted.
 * @param {{reason: string}} stack
 */
export const driftsIn = ({ reason }) => Number(/(\d+) drifted, [^;]*$/.exec(reason)?.[1] ?? 0);

/** @param {Resource} resource */
export const hasDrifted = ({ phase, reason }) => phase === "settled" && /^(drifted|marked)\b/.test(reason);

/**
 * @param {Resource} resource
 * @returns {Difference[]}
 */
export const differencesOf = ({ reason }) =>
  [...reason.matchAll(DIFFERENCE)].map(([, path, desired = "******", found = "******"]) => ({
    path,
    desired,
    found,
  }));

/**
 * @param {{namespace: string, name: string}} stack
 * @param {number} many there are
 * @param {AbortSignal} signal
 */
export async function findDrifted(stack, many, signal) {
  /** @type {Resource[]} */
  const found = [];
  let page_token = "";
  for (let page = 0; page < PAGES && found.length < many; page++) {
    const reply = await call("Resources/List", { stack, brief: true, page_token }, signal);
    found.push(...reply.resources.filter(hasDrifted));
    page_token = reply.next_page_token;
    if (!page_token) break;
  }
  return found;
}
