// Draws linked stacks as cards, with an arrow from each source to its readers.

import { el, svg } from "./dom.js";
import { count, number, stackLabel, stackName } from "./format.js";
import { navigable, onResize } from "./graph_focus.js";
import { textWidth } from "./graph_labels.js";
import { item } from "./graph_tree.js";
import { layout } from "./layout.js";
import { describeChange } from "./links.js";
import { awaitsReview, foldSiblings, inLayers, isOutOfDate, keyOf } from "./links_model.js";
import { icon } from "./phases.js";
import { toReview, toStack } from "./route.js";
import { hasRole } from "./session.js";

/** @typedef {import("./links_model.js").LinkNode} LinkNode */
/** @typedef {import("./layout.js").Cell} Cell */
/** @typedef {{text: string, state?: string, href?: string}} Line a line of a card; `state` selects its icon */
/** @typedef {{node: LinkNode, title: string, lines: Line[]}} Card */

/** Sizes in pixels, which must match graph.css. The width includes a line's icon. */
const [LINE_HEIGHT, PADDING_HEIGHT, PADDING_WIDTH] = [20, 14, 46];
/** Length of the straight part at each end of an arrow, in pixels. */
const STEM = 8;
/** Maximum number of changed sources on a card. The stack's page lists all of them. */
const MAX_CHANGES = 3;
/** Maximum number of sources that a screen reader announces per card. */
const MAX_ANNOUNCED = 5;

/** @param {AbortSignal} signal */
export function linksGraph(signal) {
  const lines = svg("svg", { class: "lines", "aria-hidden": "true" });
  const boxes = el("ol", { class: "boxes", "aria-label": "Graph of linked stacks" });
  const element = el("div", { class: "graph links" }, lines, boxes);
  const show = navigable(boxes, lines);
  /** @type {LinkNode[]} */
  let nodes = [];
  /** @type {Set<string>} */
  const expanded = new Set();
  let drawn = "";

  /** @param {string} key */
  function toggle(key) {
    if (!expanded.delete(key)) expanded.add(key);
    draw();
  }

  function draw() {
    const available = element.clientWidth;
    const shown = foldSiblings(nodes, expanded);
    const cards = shown.map((node) => cardOf(node, expanded.has(node.key)));
    // Most polls change nothing, and a large graph takes a while to draw.
    const content = JSON.stringify([available, cards.map(({ node, ...it }) => [node.key, node.sources, it])]);
    if (!available || content === drawn) return;
    drawn = content;

    const [places, indexes] = [inLayers(shown), new Map(shown.map((it, at) => [it.key, at]))];
    const links = shown
      .flatMap(({ sources }, from) => sources.map((key) => ({ from, to: indexes.get(key) ?? from, edges: [] })))
      .filter(({ from, to }) => from !== to);
    const children = shown.map(({ key }) => item(key, { place: places.get(key) }));
    const card = (/** @type {{key: string}} */ { key }) => cards[indexes.get(key) ?? 0];
    const { cells, height, route } = layout(item("", { children, links }), available, {
      isOpen: () => false,
      labelWidth: (it) => cardWidth(card(it)),
      nodeHeight: (it) => (1 + card(it).lines.length) * LINE_HEIGHT + PADDING_HEIGHT + 2 * STEM,
    });
    element.style.height = `${height}px`;
    const paths = links.map((link) => {
      const [source, reader] = [shown[link.to], shown[link.from]];
      const isChanged = (reader.folded ?? [reader]).some((it) =>
        it.stack?.out_of_date.some((changed) => keyOf(changed) === source.key),
      );
      return svg("path", {
        d: arrow(cells[link.to], cells[link.from], route(link)),
        class: [isChanged && "holds is-on_hold", cells[link.from].top < cells[link.to].top && "is-upward"]
          .filter(Boolean)
          .join(" "),
        "data-ends": JSON.stringify([source.key, reader.key]),
      });
    });
    // A screen reader follows the order of the document.
    const inOrder = [...cells].sort((a, b) => a.item.place.y - b.item.place.y);
    const items = inOrder.map(({ item: it, left, top, width, height }) => {
      const style = { left: `${left}px`, top: `${top + STEM}px`, width: `${width}px`, height: `${height - 2 * STEM}px` };
      const action = { click: () => toggle(it.key), "aria-expanded": String(expanded.has(it.key)) };
      return el("li", { "data-key": it.key, style }, renderCard(card(it), action));
    });
    show(items, paths);
  }

  onResize(element, draw, signal);
  return {
    element,
    /** @param {LinkNode[]} next */
    set(next) {
      nodes = next;
      draw();
    },
  };
}

/**
 * @param {LinkNode} node
 * @param {boolean} isExpanded
 * @returns {Card}
 */
function cardOf(node, isExpanded) {
  const { folded, stack, ref } = node;
  if (folded) {
    const counts = { "out of date": folded.filter(isOutOfDate), "waiting for review": folded.filter(awaitsReview) };
    const lines = Object.entries(counts)
      .filter(([, all]) => all.length > 0)
      .map(([text, all]) => ({ text: `${number(all.length)} ${text}`, state: "on_hold" }));
    return { node, title: `${isExpanded ? "Hide" : "Show"} ${count(folded.length, "more reader")}`, lines };
  }
  const title = stackLabel(ref);
  if (stack) return { node, title, lines: linesOf(stack) };
  const isDeleted = hasRole("viewer", ref.namespace);
  return { node, title, lines: [isDeleted ? { text: "deleted", state: "missing" } : { text: "not visible to you" }] };
}

/**
 * @param {import("./types.js").Stack} stack
 * @returns {Line[]}
 */
function linesOf({ namespace, status, out_of_date, open_review, review_problem }) {
  const more = out_of_date.length - MAX_CHANGES;
  const lines = [
    (status !== "converged" || out_of_date.length === 0) && { text: status, state: status },
    out_of_date.length > 0 && { text: "out of date", state: "on_hold" },
    ...out_of_date.slice(0, MAX_CHANGES).map((it) => ({ text: describeChange(it) })),
    more > 0 && { text: `and ${count(more, "more source")}` },
    open_review && { text: "waiting for review", state: "ready", href: toReview({ namespace, id: open_review }) },
    review_problem && { text: "review request failed", state: "failed" },
  ];
  return lines.flatMap((it) => it || []);
}

/** @param {Card} card */
const cardWidth = ({ title, lines }) =>
  PADDING_WIDTH + Math.max(textWidth("600 13px", title), ...lines.map((it) => textWidth("600 12px", it.text)));

/**
 * @param {Card} card
 * @param {import("./dom.js").Properties} action of a folded node's button
 */
function renderCard({ node, title, lines }, action) {
  const { folded, stack, ref, sources } = node;
  const more = sources.length > MAX_ANNOUNCED ? ` and ${sources.length - MAX_ANNOUNCED} more` : "";
  const reads = sources.length > 0 && `reads ${sources.slice(0, MAX_ANNOUNCED).join(", ")}${more}`;
  const texts = lines.map((it) => it.text);
  const control = { class: "title", tabindex: -1, "aria-description": [...texts, reads].filter(Boolean).join("; ") };
  const needsAttention = (folded ?? [node]).some((it) => isOutOfDate(it) || awaitsReview(it));
  const kinds = [needsAttention && "is-on_hold", folded ? "is-folded" : !stack && "is-absent"];
  return el(
    "div",
    { class: `card ${kinds.filter(Boolean).join(" ")}`, title: [title, ...texts].join("\n") },
    folded
      ? el("button", { ...control, ...action, type: "button" }, title)
      : stack
        ? el("a", { ...control, href: toStack(ref) }, ...stackName(ref))
        : el("span", control, ...stackName(ref)),
    ...lines.map(({ text, state, href }) =>
      el(
        href ? "a" : "span",
        { class: state ? "state" : "detail", href, tabindex: href && -1 },
        state && icon(state),
        el("bdi", {}, text),
      ),
    ),
  );
}

/**
 * Extends a route, which runs downwards between two cells, to their cards, and adds a head at the reader.
 * @param {Cell} source
 * @param {Cell} reader
 * @param {string} route
 */
function arrow(source, reader, route) {
  const isDownward = source.top < reader.top;
  const above = isDownward ? source : reader;
  const head = (/** @type {number} */ sign) => `m-4 ${-6 * sign}l4 ${6 * sign}l4 ${-6 * sign}`;
  const start = `M${above.left + above.width / 2} ${above.top + above.height}v${-STEM}`;
  return isDownward ? `${start}${route}v${STEM}${head(1)}` : `${start}${head(-1)}${route}v${STEM}`;
}
