// The graph of a stack: each box below what it requires, with what it waits for in the colour of that.

import { el, put, svg } from "./dom.js";
import { BOX_HEIGHT, layout, telling, ways } from "./layout.js";
import { bar, inWords, sign, worst } from "./phases.js";
import { toResource, toStack } from "./route.js";
import { name, number, plain } from "./words.js";

/** @typedef {import("./types.js").Overview} Overview */
/** @typedef {import("./types.js").OverviewNode} OverviewNode */

/** Names of what a box requires that a screen reader says. */
const NAMED = 5;

/**
 * @param {{namespace: string, name: string}} stack
 * @param {AbortSignal} signal
 */
export function graph(stack, signal) {
  /** @type {Overview | null} */
  let overview = null;
  let selected = "";
  /** What was laid out last, and for how much room. */
  let drawn = {
    shape: "",
    room: 0,
    is: layout({ revision: 0, nodes: [], edges: [], notable: [] }, 1),
    telling: new Set(),
  };
  /** The one stop of the Tab key. */
  let stop = "";

  const lines = svg("svg", { class: "lines", "aria-hidden": "true" });
  const boxes = el("ol", { class: "boxes", "aria-label": "Resources, each below what it requires" });
  const element = el("div", { class: "graph" }, lines, boxes);

  function draw() {
    const room = element.clientWidth;
    if (!overview || !room) return;
    const { nodes, edges } = overview;
    const shape = JSON.stringify([nodes.map((node) => [node.x, node.y]), edges]);
    if (shape !== drawn.shape || room !== drawn.room)
      drawn = { shape, room, is: layout(overview, room), telling: telling(overview) };
    const { boxes: places, width, height } = drawn.is;
    element.style.height = `${height}px`;
    /** @type {string[][]} */
    const requires = nodes.map(() => []);
    for (const { from, to } of edges) requires[from]?.push(titleOf(nodes[to]));
    const keys = nodes.map((node) => `${node.folded ? "+" : ""}${node.name} ${node.type}`);
    if (!keys.includes(stop)) stop = keys[0] ?? "";
    const chosen = chosenNode();
    put(
      boxes,
      ...nodes.map((node, at) => {
        const phase = phaseOf(node);
        const style = {
          left: `${places[at].left}px`,
          top: `${places[at].top}px`,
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
              tabindex: keys[at] === stop ? 0 : -1,
              title: `${titleOf(node)}\n${node.type}\n${inWords(node.counts)}`,
              "aria-current": at === chosen ? "true" : null,
            },
            sign(phase),
            ...content(node),
            el("span", { class: "unseen" }, node.drifted > 0 && "drifted, ", told(node, requires[at])),
          ),
        );
      }),
    );
    const way = ways(drawn.is);
    const above = chosen < 0 ? new Set() : requiredBy(chosen);
    put(
      lines,
      ...edges.map(({ from, to }, at) => {
        if (!drawn.telling.has(at) && from !== chosen) return null;
        const d = way(places[to], places[from]);
        const [phase, waits] = [worst(nodes[to].counts), worst(nodes[from].counts)];
        const holds = phase !== "settled" && waits !== "settled" ? `holds is-${phase}` : "";
        // Of what waits, the way to the cause is marked, and not all that it requires.
        const isChosen = above.has(from) && (holds || nodes[chosen].counts.waiting === 0);
        return svg("path", { d, class: `${holds} ${isChosen ? "is-chosen" : ""}` });
      }),
    );
  }

  /**
   * All that a node requires, and itself.
   * @param {number} node
   */
  function requiredBy(node) {
    const found = new Set([node]);
    for (const at of found)
      for (const edge of overview?.edges ?? []) if (edge.from === at) found.add(edge.to);
    return found;
  }

  /** Where the selected resource is; a member of a group is in a folded node, which only `notable` tells. */
  function chosenNode() {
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
    stop = /** @type {Element} */ (target).closest("li")?.getAttribute("data-key") ?? "";
    for (const link of boxes.querySelectorAll("a")) link.tabIndex = link === target ? 0 : -1;
  });
  // Drawing sets the height, and an observer must not change what it observes.
  const observer = new ResizeObserver(() => requestAnimationFrame(draw));
  observer.observe(element);
  signal.addEventListener("abort", () => observer.disconnect(), { once: true });

  return {
    element,
    /** @param {Overview} told */
    set(told) {
      overview = told;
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
 * A folded node of one resource becomes that resource, if its name is known.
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
 * Drift is shown where nothing else is to be told.
 * @param {OverviewNode} node
 */
function phaseOf({ counts, drifted }) {
  const phase = worst(counts);
  return phase === "settled" && drifted > 0 ? "drifted" : phase;
}

/** @param {OverviewNode} node */
const titleOf = (node) =>
  node.folded ? `${shortType(node.type)}${node.name ? ` in ${node.name}` : ""}` : node.name;

/**
 * The last part says most of a type.
 * @param {string} type
 */
const shortType = (type) => type.split("::").pop() || "several types";

/** @param {OverviewNode} node */
function content(node) {
  if (!node.folded)
    return [
      el("span", { class: "title" }, name(node.name)),
      el("span", { class: "kind" }, shortType(node.type)),
    ];
  const place = node.name ? [" in ", name(node.name)] : [];
  const phase = phaseOf(node);
  // A bar does not tell one failure from a thousand.
  const isUrgent = phase === "failed" || phase === "on_hold" || phase === "drifted";
  const many = phase === "drifted" ? node.drifted : node.counts[phase];
  const how = isUrgent ? el("span", { class: "badge" }, `${number(many)} ${plain(phase)}`) : bar(node.counts);
  return [
    el("span", { class: "title" }, `${number(node.counts.total)} × `, shortType(node.type)),
    el("span", { class: "kind" }, how, ...place),
  ];
}

/**
 * @param {OverviewNode} node
 * @param {string[]} requires
 */
function told(node, requires) {
  const phase = node.folded ? inWords(node.counts) : plain(worst(node.counts));
  const more = requires.length > NAMED ? ` and ${requires.length - NAMED} more` : "";
  return `${phase}${requires.length > 0 ? `; requires ${requires.slice(0, NAMED).join(", ")}${more}` : ""}`;
}

/**
 * The next box in a direction.
 * @param {Element} from
 * @param {Element[]} all
 * @param {[number, number]} to
 */
function nearest(from, all, [right, down]) {
  const start = from.getBoundingClientRect();
  let best = null;
  let least = Infinity;
  for (const other of all) {
    const place = other.getBoundingClientRect();
    const [x, y] = [place.left - start.left, place.top - start.top];
    const ahead = x * right + y * down;
    const aside = Math.abs(x * down) + Math.abs(y * right);
    const far = ahead + 2 * aside;
    if (other !== from && ahead > 4 && far < least) [best, least] = [other, far];
  }
  return best;
}
