// Objects that are no longer as they were made, and are left so. They count as settled.

import { call } from "./api.js";

/** @typedef {import("./types.js").Difference} Difference */
/** @typedef {import("./types.js").Resource} Resource */

/** So many are named beside the graph. The list of resources has all. */
const SOUGHT = 8;

/** JSON without white space, but for that in its texts. */
const VALUE = String.raw`(?:"(?:[^"\\]|\\.)*"|[^" ])+?`;
const DIFFERENCE = new RegExp(
  String.raw` (/\S*): (?:should be (${VALUE}), is (${VALUE})|a hidden value differs)(?=; |$)`,
  "g",
);

/** @param {Resource} resource */
export const hasDrifted = ({ phase, drifted }) => drifted && phase === "settled";

/**
 * The cluster keeps them only as the text of an event, which the reason repeats.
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
 * @returns {Promise<Resource[]>} the first of them
 */
export async function findDrifted(stack, many, signal) {
  if (many === 0) return [];
  const request = { stack, brief: true, drifted: true, page_size: Math.min(many, SOUGHT) };
  return (await call("Resources/List", request, signal)).resources.filter(hasDrifted);
}
