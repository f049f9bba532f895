// Finds resources with drift that is reported but not repaired. These resources remain in the settled phase.

import { call } from "./api.js";

/** @typedef {import("./types.js").Resource} Resource */

/** Maximum number of drifted resources listed beside the graph. The Resources tab lists all of them. */
const MAX_LISTED = 8;

/** @param {Resource} resource */
export const hasDrifted = ({ phase, drifted }) => drifted && phase === "settled";

/**
 * @param {{namespace: string, name: string}} stack
 * @param {number} total number of drifted resources in the stack
 * @param {AbortSignal} signal
 * @returns {Promise<Resource[]>} the first few drifted resources
 */
export async function findDrifted(stack, total, signal) {
  if (total === 0) return [];
  const request = { stack, brief: true, drifted: true, page_size: Math.min(total, MAX_LISTED) };
  return (await call("Resources/List", request, signal)).resources.filter(hasDrifted);
}
