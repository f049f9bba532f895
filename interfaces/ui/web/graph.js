// Draws a stack's dependency graph. Nodes appear below their dependencies, and a blocking edge takes the
// colour of the dependency's phase.

import { addressLabels, withAddresses } from "./address.js";
import { el, render, svg } from "./dom.js";
import { name, number, displayLabel, resourceName } from "./format.js";
import { BOX_HEIGHT, layout, transitiveReduction, edgeRouter } from "./layout.js";
import { bar, describeCounts, icon, mostUrgentPhase } from "./phases.js";
import { toResource, toStack } from "./route.js";

/** @typedef {import("./types.js").Overview} Overview */
/** @typedef {import("./types.js").OverviewNode} OverviewNode */

/** Maximum number of dependencies that a screen reader announces per node. */
const MAX_ANNOUNCED = 5;
/** Width of a node's icon, padding and border, in pixels. */
const BOX_PADDING = 42;

const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d"));

/**
 * @param {{namespace: string, name: string}} stack
 * @param {AbortSignal} signal
 */
export function graph(stack, signal) {
  /** @type {Overview | null} */
  let overview = null;
  let selected = "";
  /** The cached layout, with the graph shape and width that it was computed for. */
  let drawn = {
    shape: "",
    availableWidth: 0,
    result: layout({ revision: 0, nodes: [], edges: [], notable: [] }, 1, 0),
    edges: new Set(),
  };
  /** Key of the only node in the tab order. */
  let tabStop = "";

  const lines = svg("svg", { class: "lines", "aria-hidden": "true" });
  const boxes = el("ol", { class: "boxes", "aria-label": "Resource dependency graph" });
  const element = el("div", { class: "graph" }, lines, boxes);

  function draw() {
    const availableWidth = element.clientWidth;
    if (!overview || !availableWidth) return;
    const { nodes, edges } = overview;
    const wanted = Math.max(0, ...nodes.map(boxWidth));
    const shape = JSON.stringify([nodes.map((node) => [node.x, node.y]), edges, wanted]);
    if (shape !== drawn.shape || availableWidth !== drawn.availableWidth)
      drawn = {
        shape,
        availableWidth,
        result: layout(overview, availableWidth, wanted),
        edges: transitiveReduction(overview),
      };
    const { boxes: positions, width, height } = drawn.result;
    element.style.height = `${height}px`;
    /** @type {string[][]} */
    const requires = nodes.map(() => []);
    for (const { from, to } of edges) requires[from]?.push(titleOf(nodes[to]));
    const keys = nodes.map((node) => `${node.folded ? "+" : ""}${node.name} ${node.type}`);
    if (!keys.includes(tabStop)) tabStop = keys[0] ?? "";
    const selectedIndex = selectedNode();
    render(
      boxes,
      ...nodes.map((node, at) => {
        const phase = phaseOf(node);
        const style = {
          left: `${positions[at].left}px`,
          top: `${positions[at].top}px`,
          width: `${width}px`,
          height: `${BOX_HEIGHT}px`,
        };
        return el(
          "li",
          { "data-key": keys[at], style },
          el(
            "a",
            {
              class: `box is-${phase}${node.folded ? " is-folded" : ""}`,
              href: hrefOf(node),
              tabindex: keys[at] === tabStop ? 0 : -1,
              title: `${titleOf(node)}\n${node.type}\n${describeCounts(node.counts)}`,
              "aria-current": at === selectedIndex ? "true" : null,
            },
            icon(phase),
            ...content(node),
            el(
              "span",
              { class: "visually-hidden" },
              node.drifted > 0 && "drifted, ",
              accessibleDescription(node, requires[at]),
            ),
          ),
        );
      }),
    );
    const edgePath = edgeRouter(drawn.result);
    const highlighted = selectedIndex < 0 ? new Set() : transitiveDependencies(selectedIndex);
    render(
      lines,
      ...edges.map(({ from, to }, at) => {
        if (!drawn.edges.has(at) && from !== selectedIndex) return null;
        const d = edgePath(positions[to], positions[from]);
        const [phase, dependentPhase] = [
          mostUrgentPhase(nodes[to].counts),
          mostUrgentPhase(nodes[from].counts),
        ];
        const blockingClass = phase !== "settled" && dependentPhase !== "settled" ? `holds is-${phase}` : "";
        // If the selected node is waiting, highlight only the path to its blockers.
        const isHighlighted =
          highlighted.has(from) && (blockingClass || nodes[selectedIndex].counts.waiting === 0);
        return svg("path", { d, class: `${blockingClass} ${isHighlighted ? "is-chosen" : ""}` });
      }),
    );
  }

  /**
   * Returns a node and its transitive dependencies.
   * @param {number} node
   */
  function transitiveDependencies(node) {
    const found = new Set([node]);
    for (const at of found)
      for (const edge of overview?.edges ?? []) if (edge.from === at) found.add(edge.to);
    return found;
  }

  /**
   * Returns the index of the selected resource's node, or -1. A resource inside a folded (collapsed) group is
   * found only if `overview.notable` lists the resource.
   */
  function selectedNode() {
    if (!overview || !selected) return -1;
    const plain = overview.nodes.findIndex((node) => !node.folded && node.name === selected);
    return plain >= 0 ? plain : (overview.notable.find((it) => it.name === selected)?.node ?? -1);
  }

  /** @param {OverviewNode} node */
  function hrefOf(node) {
    if (!node.folded) return toResource(stack, node.name);
    const query = new URLSearchParams({ type: node.type, in: node.name });
    return `${toStack(stack, "resources")}?${query}`;
  }

  boxes.addEventListener("keydown", (event) => {
    const to = /** @type {Record<string, [number, number]>} */ ({
      ArrowDown: [0, 1],
      ArrowUp: [0, -1],
      ArrowRight: [1, 0],
      ArrowLeft: [-1, 0],
    })[event.key];
    const from = document.activeElement?.closest("li");
    if (!to || !from || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    const next = nearest(from, [...boxes.children], to);
    next?.querySelector("a")?.focus();
  });
  boxes.addEventListener("focusin", ({ target }) => {
    tabStop = /** @type {Element} */ (target).closest("li")?.getAttribute("data-key") ?? "";
    for (const link of boxes.querySelectorAll("a")) link.tabIndex = link === target ? 0 : -1;
  });
  // Defer drawing: it sets the height, and a `ResizeObserver` callback must not resize its target.
  const observer = new ResizeObserver(() => requestAnimationFrame(draw));
  observer.observe(element);
  signal.addEventListener("abort", () => observer.disconnect(), { once: true });

  return {
    element,
    /** @param {Overview} next */
    set(next) {
      overview = next;
      draw();
    },
    /** @param {string} resource */
    select(resource) {
      selected = resource;
      draw();
    },
  };
}

/**
 * Replaces each folded node that contains a single resource with that resource, if its name is known.
 * @param {Overview} overview
 * @returns {Overview}
 */
export function withNames(overview) {
  const names = new Map(overview.notable.map((it) => [it.node, it.name]));
  const nodes = overview.nodes.map((node, at) => {
    const own = node.counts.total === 1 && names.get(at);
    return own ? { ...node, name: own, folded: false } : node;
  });
  return { ...overview, nodes };
}

/**
 * Returns the phase to display. Drift is shown only if all of the node's resources are settled.
 * @param {OverviewNode} node
 */
function phaseOf({ counts, drifted }) {
  const phase = mostUrgentPhase(counts);
  return phase === "settled" && drifted > 0 ? "drifted" : phase;
}

/** @param {OverviewNode} node */
const titleOf = (node) =>
  withAddresses(node.folded ? `${shortType(node.type)}${node.name ? ` in ${node.name}` : ""}` : node.name);

/**
 * Returns the last segment of a type name, which is the most specific.
 * @param {string} type
 */
const shortType = (type) => type.split("::").pop() || "multiple types";

/**
 * Returns the two lines of a resource's node: its name, and its type followed by its module.
 * @param {OverviewNode} node
 */
function labels(node) {
  const { title, detail } = addressLabels(node.name, node.type);
  return { title, detail: `${shortType(node.type)} ${detail}`.trim() };
}

/**
 * Returns the width in pixels at which no label of a node is cut. The fonts must match the style sheet.
 * @param {OverviewNode} node
 */
function boxWidth(node) {
  const measure = (/** @type {string} */ font, /** @type {string} */ text) => {
    ruler.font = `${font} system-ui, sans-serif`;
    return Math.ceil(ruler.measureText(text).width) + BOX_PADDING;
  };
  // Measure a fixed count, so that the layout stays the same while a group grows.
  if (node.folded) return measure("600 13px", `000,000 × ${shortType(node.type)}`);
  const { title, detail } = labels(node);
  return Math.max(measure("600 13px", title), measure("11.5px", detail));
}

/** @param {OverviewNode} node */
function content(node) {
  if (!node.folded) {
    const { title, detail } = labels(node);
    return [
      el("span", { class: "title" }, name(title)),
      el("span", { class: "kind" }, name(detail, "type")),
    ];
  }
  const groupLabel = node.name ? [" in ", resourceName(node.name)] : [];
  const phase = phaseOf(node);
  // Show a count, because a bar cannot distinguish one failure from a thousand.
  const isUrgent = phase === "failed" || phase === "on_hold" || phase === "drifted";
  const affected = phase === "drifted" ? node.drifted : node.counts[phase];
  const indicator = isUrgent
    ? el("span", { class: "badge" }, `${number(affected)} ${displayLabel(phase)}`)
    : bar(node.counts);
  return [
    el("span", { class: "title" }, `${number(node.counts.total)} × `, shortType(node.type)),
    el("span", { class: "kind" }, indicator, ...groupLabel),
  ];
}

/**
 * @param {OverviewNode} node
 * @param {string[]} requires
 */
function accessibleDescription(node, requires) {
  const phase = node.folded ? describeCounts(node.counts) : displayLabel(mostUrgentPhase(node.counts));
  const more = requires.length > MAX_ANNOUNCED ? ` and ${requires.length - MAX_ANNOUNCED} more` : "";
  return `${phase}${requires.length > 0 ? `; requires ${requires.slice(0, MAX_ANNOUNCED).join(", ")}${more}` : ""}`;
}

/**
 * Returns the nearest node in the given direction.
 * @param {Element} from
 * @param {Element[]} all
 * @param {[number, number]} to
 */
function nearest(from, all, [right, down]) {
  const start = from.getBoundingClientRect();
  let best = null;
  let least = Infinity;
  for (const other of all) {
    const rect = other.getBoundingClientRect();
    const [x, y] = [rect.left - start.left, rect.top - start.top];
    const ahead = x * right + y * down;
    const aside = Math.abs(x * down) + Math.abs(y * right);
    const distance = ahead + 2 * aside;
    if (other !== from && ahead > 4 && distance < least) [best, least] = [other, distance];
  }
  return best;
}
