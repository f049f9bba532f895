// The graph of a review's plan, coloured by action.

import { withAddresses } from "./address.js";
import { call } from "./api.js";
import { actionIcon, destruction } from "./changes.js";
import { el } from "./dom.js";
import { displayLabel, number } from "./format.js";
import { graph } from "./graph.js";
import { ORIGIN } from "./graph_tree.js";

/** @typedef {import("./types.js").PreviewResource} PreviewResource */
/** @typedef {import("./types.js").Overview} Overview */

/** Most destructive first. */
const CHANGES = [
  ...["delete", "replace", "may_be_deleted", "may_be_replaced"],
  ...["forget", "update", "create", "import", "take_back"],
];
/** @type {Record<string, string>} The action whose colour and icon a state uses. */
const ACTIONS = { may_be_deleted: "delete", may_be_replaced: "replace" };
/** @type {Record<string, string>} */
const LABELS = { may_be_deleted: "may be deleted", may_be_replaced: "may be replaced", unchanged: "unchanged" };

/** Maximum number of items in a box. With the stack's resources, all of them must fit. */
const [MAX_CHILDREN, MAX_CHILDREN_WITH_STACK] = [16, 160];

const label = (/** @type {string} */ state) => LABELS[state] ?? `to ${displayLabel(state)}`;
const icon = (/** @type {string} */ state) => actionIcon(ACTIONS[state] ?? state);
const classOf = (/** @type {string} */ state) =>
  `action-${ACTIONS[state] ?? state}${state in ACTIONS ? " is-uncertain" : ""}`;

/**
 * Returns the worst that a plan does to a resource. Deleting a replaced object counts as a deletion.
 * @param {PreviewResource} change
 */
function stateOf(change) {
  const { action, may_be_replaced, delete_replaced } = change;
  if (!destruction(change)) return action === "unchanged" || CHANGES.includes(action) ? action : "update";
  if (action === "delete" || (delete_replaced > 0 && action !== "replace")) return "delete";
  return may_be_replaced ? "may_be_replaced" : action === "replace" ? "replace" : "may_be_deleted";
}

/**
 * A plan lists only the affected resources. The other resources and the edges come from the stack, if it
 * still has the revision that was planned and is small enough to have a node for each resource.
 * @param {{namespace: string, name: string}} stack
 * @param {number} revision 0 to show the plan alone
 * @param {PreviewResource[]} changes
 * @param {AbortSignal} signal
 */
export function planGraph(stack, revision, changes, signal) {
  const states = new Map(changes.map((it) => [it.name, stateOf(it)]));
  const legend = el("ul", { class: "legend" });
  for (const state of CHANGES) {
    const count = [...states.values()].filter((it) => it === state).length;
    const text = `${number(count)} ${label(state)}`;
    if (count > 0) legend.append(el("li", { class: `badge ${classOf(state)}` }, icon(state), text));
  }
  if (!legend.firstChild) return null;

  /** @type {import("./graph_tree.js").Node[]} */
  let nodes = [];
  const action = (/** @type {{name: string}} */ { name }) => ({
    click() {
      drawing.select(nodes.findIndex((it) => it.name === name));
      reveal(element, name);
    },
  });
  const scheme = { title: "Planned changes", states: [...CHANGES, "unchanged"], notable: CHANGES };
  const drawing = graph({ ...scheme, classOf, icon, label, action }, signal);
  const element = el("div", { class: "plan-graph" }, legend, drawing.element);

  /** @param {Pick<Overview, "nodes" | "edges" | "boxes">} overview */
  function show(overview) {
    const known = new Set(overview.nodes.map((it) => it.name));
    /** @type {(name: string, type: string, place: typeof ORIGIN) => (typeof nodes)[0]} */
    const node = (name, type, place) =>
      ({ name, type, place, folded: false, total: 1, states: { [states.get(name) ?? "unchanged"]: 1 } });
    const others = changes.filter((it) => !known.has(it.name));
    nodes = [
      ...overview.nodes.map((it) => node(it.name, it.type, { x: it.x_in_box, y: it.y_in_box })),
      ...others.map((it) => node(it.name, it.type, ORIGIN)),
    ];
    if (known.size === 0 && revision !== 0) legend.append(el("li", { class: "hint" }, "Only changes are shown."));
    drawing.set({ ...overview, nodes, maxChildren: known.size > 0 ? MAX_CHILDREN_WITH_STACK : MAX_CHILDREN });
  }

  const alone = { nodes: [], edges: [], boxes: [] };
  const isUsable = (/** @type {Overview} */ it) => it.revision === revision && !it.nodes.some((node) => node.folded);
  if (revision === 0) show(alone);
  else
    call("Stacks/Overview", stack, signal).then(
      (overview) => show(isUsable(overview) ? overview : alone),
      // The stack may have been deleted. The plan alone still shows every change.
      () => show(alone),
    );
  return element;
}

/**
 * Opens a resource's entry in the list of changes next to the graph, and scrolls to it.
 * @param {Element} element the graph
 * @param {string} resource
 */
function reveal(element, resource) {
  const entries = element.parentElement?.querySelectorAll(".changes > li") ?? [];
  const entry = [...entries].find((it) => it.querySelector(".name")?.textContent === withAddresses(resource));
  entry?.querySelector("details")?.setAttribute("open", "");
  entry?.scrollIntoView({ block: "center" });
}
