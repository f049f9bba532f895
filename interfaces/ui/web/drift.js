// Objects that are no longer as they were made, and are left so. They count as settled.

import { call } from "./api.js";

/** @typedef {import("./types.js").Resource} Resource */

/** So many are named beside the graph. The list of resources has all. */
const SOUGHT = 8;

/** @param {Resource} resource */
export const hasDrifted = ({ phase, drifted }) => drifted && phase === "settled";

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
