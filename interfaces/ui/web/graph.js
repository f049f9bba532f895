// Draws a dependency graph whose boxes collapse. Items appear below their dependencies, and a box shows the
// worst state of its contents. The caller's `Scheme` gives the states their meaning.

import { el, svg } from "./dom.js";
import { name, number } from "./format.js";
import { navigable, onResize } from "./graph_focus.js";
import { fullName, labels, labelWidth } from "./graph_labels.js";
import { ancestry, buildTree, essentialLinks, isBox } from "./graph_tree.js";
import { HEADER, PADDING, layout } from "./layout.js";

/** @typedef {import("./graph_tree.js").Item} Item */
/** @typedef {import("./graph_tree.js").Edge} Edge */
/** @typedef {import("./layout.js").Layout} Layout */
/**
 * @typedef {object} Scheme
 * @property {string} title
 * @property {string[]} states worst first; the last is the state in which nothing happens
 * @property {string[]} notable the states that open the boxes around them
 * @property {(state: string) => string} classOf
 * @property {(state: string) => Element} icon
 * @property {(state: string) => string} label
 * @property {(node: Item) => import("./dom.js").Properties} action an `href` or a `click` handler
 * @property {(item: Item) => Element} [progress] only for states that are phases of work: renders how far
 *   several resources have got. A dependency then holds up its dependents until it reaches the last state.
 */

/** Maximum number of dependencies that a screen reader announces per node. */
const MAX_ANNOUNCED = 5;
/** Maximum number of states whose counts a box shows. Its tooltip has all of them. */
const MAX_COUNTS = 2;
/** Boxes open by themselves while at most this many items are visible. */
const MAX_VISIBLE = 24;
/** The same limit for boxes with notable contents. */
const MAX_VISIBLE_NOTABLE = 40;

/**
 * @param {Scheme} scheme
 * @param {AbortSignal} signal
 */
export function graph(scheme, signal) {
  const statesOf = (/** @type {Item} */ item) => scheme.states.filter((it) => item.states[it] > 0);
  const quiet = scheme.states[scheme.states.length - 1];
  const worst = (/** @type {Item} */ item) => scheme.states.find((it) => item.states[it] > 0) ?? quiet;
  const rank = (/** @type {Item} */ item) => scheme.states.indexOf(worst(item));
  const counted = (/** @type {Item} */ item, /** @type {string} */ state) =>
    `${number(item.states[state])} ${scheme.label(state)}`;
  /** Returns the states that get a count, because a bar cannot tell one failure from a thousand. */
  const countedStates = (/** @type {Item} */ item) =>
    isBox(item) || item.folded ? statesOf(item).filter((it) => scheme.notable.includes(it)).slice(0, MAX_COUNTS) : [];

  let tree = buildTree({ nodes: [], edges: [], boxes: [] }, rank);
  /** @type {Map<string, boolean>} Whether a box is open, by key. Only the user collapses a box again. */
  const opened = new Map();
  const isOpen = (/** @type {Item} */ item) => isBox(item) && opened.get(item.key) === true;
  /** Index of the selected node, or -1. */
  let selected = -1;

  const lines = svg("svg", { class: "lines", "aria-hidden": "true" });
  const boxes = el("ol", { class: "boxes", "aria-label": scheme.title });
  const element = el("div", { class: "graph" }, lines, boxes);
  const show = navigable(boxes, lines);

  /** Opens the boxes with notable contents, worst first, and then each level of modules that fits. */
  function openBoxes() {
    /** @type {(box: Item) => Item[]} */
    const visible = (box) => box.children.flatMap((it) => (isOpen(it) ? visible(it) : [it]));
    // The instances of a block say no more than their box if they all have the same state.
    const isUniform = (/** @type {Item} */ it) => it.type !== "" && !it.children.some(isBox) && statesOf(it).length < 2;
    for (;;) {
      const items = visible(tree.root);
      const closed = items.filter((it) => isBox(it) && !opened.has(it.key));
      const fits = (/** @type {Item[]} */ more, /** @type {number} */ limit) =>
        more.reduce((sum, it) => sum + it.children.length - 1, items.length) <= limit;
      const mixed = closed.filter((it) => !isUniform(it) || (isNamed(it) && it.total <= MAX_VISIBLE));
      const notable = mixed
        .filter((it) => scheme.notable.includes(worst(it)) && fits([it], MAX_VISIBLE_NOTABLE))
        .sort((a, b) => rank(a) - rank(b));
      const level = scheme.progress && fits(mixed, MAX_VISIBLE) ? mixed : [];
      const next = items.length === 1 ? closed : notable.length > 0 ? notable.slice(0, 1) : level;
      if (next.length === 0) return;
      for (const box of next) opened.set(box.key, true);
    }
  }

  function draw() {
    if (!element.clientWidth) return;
    const widthOf = (/** @type {Item} */ item) =>
      labelWidth(item, isOpen(item), countedStates(item).map((it) => counted(item, it)));
    const laid = layout(tree.root, element.clientWidth, { isOpen, labelWidth: widthOf });
    element.style.height = `${laid.height}px`;
    /** @type {Map<Item, Item[]>} */
    const requires = new Map(tree.edges.map(({ from }) => [tree.nodes[from], []]));
    for (const { from, to } of tree.edges) requires.get(tree.nodes[from])?.push(tree.nodes[to]);
    const current = selected < 0 ? null : ancestry(tree.nodes[selected]).find((it) => it.parent && !isOpen(it));
    const chosen = chosenEdges();
    /** @type {Element[][]} */
    const [items, paths] = [[], []];
    /** @type {(box: Item, inner: Layout, left: number, top: number) => void} */
    const add = (box, { cells, route }, left, top) => {
      const essential = essentialLinks(box);
      for (const link of box.links) {
        if (!essential.has(link) && !link.edges.some((it) => it.from === selected)) continue;
        const style = `${holdingClass(link.edges)} ${link.edges.some((it) => chosen.has(it)) ? "is-chosen" : ""}`;
        const ends = JSON.stringify([link.from, link.to].map((at) => box.children[at].key));
        const transform = `translate(${left} ${top})`;
        paths.push(svg("path", { d: route(link), class: style, transform, "data-ends": ends }));
      }
      for (const { item, inner, width, height, ...cell } of cells) {
        const [x, y] = [left + cell.left, top + cell.top];
        const style = { left: `${x}px`, top: `${y}px`, width: `${width}px`, height: `${height}px` };
        const frame = inner && `frame ${scheme.classOf(worst(item))}`;
        const content = control(item, item === current, requires.get(item) ?? []);
        items.push(el("li", { "data-key": item.key, class: frame, style }, content));
        if (inner) add(item, inner, x + Math.max(PADDING, (width - inner.width) / 2), y + HEADER);
      }
    };
    add(tree.root, laid, 0, 0);
    show(items, paths);
  }

  /**
   * Renders a node, a collapsed box, or the header of an open box.
   * @param {Item} item
   * @param {boolean} isCurrent
   * @param {Item[]} requires
   */
  function control(item, isCurrent, requires) {
    const counts = countedStates(item).map((it) =>
      el("span", { class: `badge ${scheme.classOf(it)}` }, counted(item, it)),
    );
    const [state, { title, detail }] = [worst(item), labels(item, counts.length > 0)];
    const isSingle = !isBox(item) && !item.folded;
    const states = isSingle ? scheme.label(state) : statesOf(item).map((it) => counted(item, it)).join(", ");
    const toggle = () => (opened.set(item.key, !isOpen(item)), draw());
    const action = isBox(item) ? { click: toggle, "aria-expanded": String(isOpen(item)) } : scheme.action(item);
    const isLink = "href" in action;
    const progress = counts.length === 0 && !isSingle && !isOpen(item) && state !== quiet && scheme.progress?.(item);
    const kinds = [scheme.classOf(state), !isSingle && "is-folded", statesOf(item).length > 1 && "is-mixed"];
    return el(
      isLink ? "a" : "button",
      {
        ...action,
        type: !isLink && "button",
        class: isOpen(item) ? "header" : `box ${kinds.filter(Boolean).join(" ")}`,
        tabindex: -1,
        title: [fullName(item), item.type, states].filter(Boolean).join("\n"),
        "aria-current": isCurrent && "true",
      },
      scheme.icon(state),
      el("span", { class: "title" }, item.folded ? title : name(title, isSingle ? "name" : "path")),
      el("span", { class: "kind" }, ...counts, progress, !isOpen(item) && detail && name(detail, "type")),
      isBox(item) && arrow(),
      el("span", { class: "visually-hidden" }, states, announced(requires)),
    );
  }

  /** @param {Edge} edge */
  const isHolding = ({ from, to }) => scheme.progress && isBusy(tree.nodes[from]) && isBusy(tree.nodes[to]);
  const isBusy = (/** @type {Item} */ node) => statesOf(node).some((it) => it !== quiet && it !== "drifted");

  /**
   * An edge that holds up its dependent takes the colour of the dependency's state.
   * @param {Edge[]} edges
   */
  function holdingClass(edges) {
    const [blocker] = edges.filter(isHolding).map((it) => tree.nodes[it.to]).sort((a, b) => rank(a) - rank(b));
    return blocker ? `holds ${scheme.classOf(worst(blocker))}` : "";
  }

  /** Returns the edges to the selected node's transitive dependencies, or to its blockers if it is waiting. */
  function chosenEdges() {
    const isWaiting = tree.nodes[selected]?.states.waiting > 0;
    const found = new Set(selected < 0 ? [] : [selected]);
    for (const at of found) for (const { from, to } of tree.edges) if (from === at) found.add(to);
    return new Set(tree.edges.filter((it) => found.has(it.from) && (!isWaiting || isHolding(it))));
  }

  onResize(element, draw, signal);

  /**
   * Selects a node by its index, and opens the boxes around a newly selected node.
   * @param {number} index
   * @param {string} [before] the key of the node that was selected
   */
  function select(index, before = tree.nodes[selected]?.key) {
    selected = index;
    const node = tree.nodes[index];
    if (node && node.key !== before) for (const box of ancestry(node)) opened.set(box.key, true);
    draw();
  }

  return {
    element,
    select,
    /**
     * @param {Parameters<typeof buildTree>[0]} next
     * @param {number} [index] of the selected node
     */
    set(next, index = -1) {
      const before = tree.nodes[selected]?.key ?? "";
      tree = buildTree(next, rank);
      openBoxes();
      select(index, before);
    },
  };
}

/**
 * Returns whether the children of a box have names of their own, unlike the instances of a block or group.
 * @param {Item} box
 */
const isNamed = (box) => !box.children.some((it) => /^(\[|\/\d+$)/.test(it.name.slice(box.name.length)));

const arrow = () =>
  svg("svg", { class: "arrow", viewBox: "0 0 16 16", "aria-hidden": "true" }, svg("path", { d: "M6 4l4 4-4 4" }));

/** @param {Item[]} requires */
function announced(requires) {
  const more = requires.length > MAX_ANNOUNCED ? ` and ${requires.length - MAX_ANNOUNCED} more` : "";
  return requires.length > 0 && `; requires ${requires.slice(0, MAX_ANNOUNCED).map(fullName).join(", ")}${more}`;
}
