// The graph of a stack, coloured by phase and drift.

import { displayLabel } from "./format.js";
import { graph } from "./graph.js";
import { bar, icon } from "./phases.js";
import { toResource, toStack } from "./route.js";

/** @typedef {import("./types.js").Overview} Overview */

const NOTABLE = ["failed", "missing", "on_hold", "drifted"];

/**
 * @param {{namespace: string, name: string}} stack
 * @param {AbortSignal} signal
 */
export function stackGraph(stack, signal) {
  /** @type {Overview | null} */
  let overview = null;
  let selected = "";
  const drawing = graph(
    {
      title: "Resource dependency graph",
      states: [...NOTABLE, "in_flight", "unwanted", "ready", "waiting", "settled"],
      notable: NOTABLE,
      classOf: (state) => `is-${state}`,
      icon,
      label: displayLabel,
      action: ({ name, type, folded }) => ({
        href: folded
          ? `${toStack(stack, "resources")}?${new URLSearchParams({ type, in: name })}`
          : toResource(stack, name),
      }),
      progress: ({ states }) => bar(/** @type {import("./types.js").Counts} */ (states)),
    },
    signal,
  );

  /** A resource inside a folded node is found only if `overview.notable` lists the resource. */
  function selectedNode() {
    if (!overview || !selected) return -1;
    const own = overview.nodes.findIndex((node) => (node.folded ? node.resource : node.name) === selected);
    return own >= 0 ? own : (overview.notable.find((it) => it.name === selected)?.node ?? -1);
  }

  return {
    element: drawing.element,
    /** @param {Overview} next */
    set(next) {
      overview = next;
      drawing.set({ ...next, nodes: next.nodes.map(toNode) }, selectedNode());
    },
    /** @param {string} resource */
    select(resource) {
      selected = resource;
      drawing.select(selectedNode());
    },
  };
}

/**
 * @param {import("./types.js").OverviewNode} node
 * @returns {import("./graph_tree.js").Node}
 */
function toNode({ name, type, folded, resource, counts: { total, ...phases }, drifted, missing, x_in_box, y_in_box }) {
  // A missing object usually counts as drifted and as on hold too, and a drifted one as settled.
  const changed = Math.max(0, drifted - missing);
  const on_hold = Math.max(0, phases.on_hold - missing);
  const states = { ...phases, missing, on_hold, drifted: changed, settled: Math.max(0, phases.settled - changed) };
  return { name, type, folded, resource, total, states, place: { x: x_in_box, y: y_in_box } };
}

/**
 * Replaces each folded node that contains a single resource with that resource.
 * @param {Overview} overview
 * @returns {Overview}
 */
export function withNames(overview) {
  const nodes = overview.nodes.map((it) => (it.resource ? { ...it, name: it.resource, folded: false } : it));
  return { ...overview, nodes };
}
