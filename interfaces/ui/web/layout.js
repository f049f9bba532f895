// Fits the contents of a box into the available width. Their layers and their order are given.
// Layers that are too wide wrap onto more rows, so text is never scaled.

import { groupBy } from "./graph_tree.js";

/** @typedef {import("./graph_tree.js").Item} Item */
/** @typedef {import("./graph_tree.js").Edge} Edge */
/** @typedef {{left: number, top: number, width: number, height: number}} Rectangle in pixels */
/** @typedef {Rectangle & {item: Item, inner: Layout | null}} Cell `inner` lays out an open box's contents */
/**
 * @typedef {object} Layout
 * @property {number} width
 * @property {number} height
 * @property {Cell[]} cells in the order of the box's children
 * @property {(edge: Edge) => string} route returns SVG path data
 */
/**
 * @typedef {object} Measures
 * @property {(item: Item) => boolean} isOpen
 * @property {(item: Item) => number} labelWidth
 * @property {(item: Item) => number} [nodeHeight]
 */

const [MIN_NODE_WIDTH, MAX_NODE_WIDTH, NODE_HEIGHT] = [120, 300, 46];
/** Open boxes are stacked if they would be narrower than this side by side. */
const MIN_BOX_WIDTH = 240;
/** An open box with more children than this may use the whole width. */
const MAX_SMALL_BOX = 8;
/** The space that an open box adds at its top, and at its other sides. */
export const [HEADER, PADDING] = [36, 14];
/** Distance between neighbours. */
const GAP = 20;
/** Offsets of the edges that pass through the same gap. */
const LANES = [0, 5, -5];
/** Distance between rows, which leaves space for edges. */
const ROW_GAP = 28;
/** The same distance if a layer wraps, because more edges cross then. */
const WRAPPED_ROW_GAP = 44;

/**
 * @param {Item} box
 * @param {number} available width in pixels
 * @param {Measures} measures
 * @returns {Layout}
 */
export function layout(box, available, measures) {
  const parts = connectedComponents(box.children.length, box.links);
  const heightOf = measures.nodeHeight ?? (() => NODE_HEIGHT);
  /** @type {Cell[]} */
  const cells = box.children.map((item) => ({ item, inner: null, left: 0, top: 0, width: 0, height: heightOf(item) }));
  const graphs = parts.filter((it) => it.length > 1).map((part) => part.map((at) => cells[at]));
  const isolated = parts.filter((it) => it.length === 1).map(([at]) => cells[at]);
  resize([isolated], available, measures);
  const required = new Set(box.links.map(({ to }) => cells[to]));
  const blocks = graphs.map((graph) => {
    const layers = inLayers(graph);
    resize(layers, available, measures);
    return place(layers, available, required);
  });
  blocks.push(...isolated.map((cell) => ({ width: cell.width, height: cell.height, rows: [[cell]] })));
  let [left, top, width, height] = [0, 0, 0, 0];
  for (const block of blocks) {
    if (left > 0 && left + block.width > available) [left, top] = [0, height + PADDING];
    for (const cell of block.rows.flat()) [cell.left, cell.top] = [cell.left + left, cell.top + top];
    [width, height] = [Math.max(width, left + block.width), Math.max(height, top + block.height)];
    left += block.width + GAP;
  }
  const rowsOf = new Map(blocks.flatMap(({ rows }) => rows.flat().map((cell) => [cell, rows])));
  /** @type {Map<string, Cell[]>} */
  const lanes = new Map();
  const between = (/** @type {Edge} */ { from, to }) =>
    route(cells[to], cells[from], rowsOf.get(cells[to]) ?? [], lanes);
  return { width, height, cells, route: between };
}

/**
 * Sets the size of each cell. Small open boxes become narrower if their layer is too wide.
 * @param {Cell[][]} layers
 * @param {number} available
 * @param {Measures} measures
 */
function resize(layers, available, measures) {
  for (const layer of layers) {
    const open = layer.filter((it) => measures.isOpen(it.item));
    const nodes = layer.filter((it) => !open.includes(it));
    const wanted = Math.max(MIN_NODE_WIDTH, ...nodes.map((it) => measures.labelWidth(it.item)));
    for (const cell of nodes) cell.width = Math.min(wanted, MAX_NODE_WIDTH, available);
    for (const cell of open) fit(cell, available, measures);
    if (rowWidth(open) <= available) continue;
    const small = open.filter(
      ({ item }) => item.children.length <= MAX_SMALL_BOX && !item.children.some(measures.isOpen),
    );
    const least = Math.max(MIN_BOX_WIDTH, ...small.map((it) => measures.labelWidth(it.item)));
    const rows = Math.ceil(small.length / Math.max(1, Math.floor((available + GAP) / (least + GAP))));
    const share = Math.floor((available + GAP) / Math.ceil(small.length / rows)) - GAP;
    for (const cell of small) if (cell.width > share) fit(cell, share, measures);
  }
}

/**
 * Lays out an open box.
 * @param {Cell} cell
 * @param {number} available
 * @param {Measures} measures
 */
function fit(cell, available, measures) {
  cell.inner = layout(cell.item, available - 2 * PADDING, measures);
  cell.width = Math.max(cell.inner.width + 2 * PADDING, Math.min(available, measures.labelWidth(cell.item)));
  cell.height = cell.inner.height + HEADER + PADDING;
}

/**
 * Returns the graph's connected components, largest first.
 * @param {number} count
 * @param {Edge[]} edges
 */
function connectedComponents(count, edges) {
  const parent = Array.from({ length: count }, (_, at) => at);
  const root = (/** @type {number} */ at) => {
    while (parent[at] !== at) at = parent[at] = parent[parent[at]];
    return at;
  };
  for (const { from, to } of edges) parent[root(from)] = root(to);
  return groupBy([...parent.keys()], root).sort((a, b) => b.length - a.length);
}

/** @param {Cell[]} cells */
function inLayers(cells) {
  const sorted = [...cells].sort(({ item: a }, { item: b }) => a.place.y - b.place.y || a.place.x - b.place.x);
  return groupBy(sorted, (it) => Math.round(it.item.place.y * 100));
}

const rowWidth = (/** @type {Cell[]} */ row) => row.reduce((sum, it) => sum + it.width + GAP, -GAP);
const rowBottom = (/** @type {Cell[]} */ row) => Math.max(...row.map((it) => it.top + it.height));

/**
 * Places a connected component. The given horizontal positions are scaled to the widest row.
 * @param {Cell[][]} layers
 * @param {number} available
 * @param {Set<Cell>} required the cells that have dependents
 */
function place(layers, available, required) {
  const rows = layers.flatMap((layer) => {
    if (rowWidth(layer) <= available) return [layer];
    // Edges stay short if the cells with dependents are in the last rows.
    return inRows([...layer].sort((a, b) => Number(required.has(a)) - Number(required.has(b))), available);
  });
  const isWrapped = rows.length > layers.length;
  const rowGap = isWrapped ? WRAPPED_ROW_GAP : ROW_GAP;
  const width = Math.max(...rows.map(rowWidth));
  const xs = layers.flat().map((it) => it.item.place.x);
  const [first, span] = [Math.min(...xs), Math.max(...xs) - Math.min(...xs)];
  let top = 0;
  for (const row of rows) {
    // `slack` is the part of the row's spare width that lies to the left of the cell.
    const spare = width - rowWidth(row);
    let [used, slack] = [0, 0];
    for (const cell of row) {
      const wanted = ((cell.item.place.x - first) / span) * (width - cell.width) - used;
      slack = isWrapped || span === 0 ? spare / 2 : Math.min(spare, Math.max(slack, wanted));
      [cell.left, cell.top] = [Math.round(used + slack), top];
      used += cell.width + GAP;
    }
    top = rowBottom(row) + rowGap;
  }
  return { rows, width, height: top - rowGap };
}

/**
 * Splits a layer into as few rows as possible, of similar width.
 * @param {Cell[]} layer
 * @param {number} available
 */
function inRows(layer, available) {
  const split = (/** @type {number} */ limit) => {
    /** @type {Cell[][]} */
    const rows = [];
    for (const cell of layer) {
      const last = rows.at(-1);
      if (last && rowWidth([...last, cell]) <= limit) last.push(cell);
      else rows.push([cell]);
    }
    return rows;
  };
  for (let rows = split(available); ; ) {
    const narrower = split(Math.max(...rows.map(rowWidth)) - 1);
    if (narrower.length > rows.length || rows.length === layer.length) return rows;
    // A row of one cell cannot shrink.
    if (Math.max(...narrower.map(rowWidth)) >= Math.max(...rows.map(rowWidth))) return rows;
    rows = narrower;
  }
}

/**
 * Routes an edge through the gaps between cells. An edge that passed behind a cell would appear to end there.
 * @param {Cell} one
 * @param {Cell} other
 * @param {Cell[][]} rows of the component that contains both cells
 * @param {Map<string, Cell[]>} lanes for each gap, the cells whose edges pass through it. Only edges that
 *   start at the same cell share a lane, unless the gap is full.
 */
function route(one, other, rows, lanes) {
  // In a cycle of boxes or folded nodes, some dependency is not above its dependent.
  const [above, below] = one.top <= other.top ? [one, other] : [other, one];
  const end = below.left + below.width / 2;
  let [x, y] = [above.left + above.width / 2, above.top + above.height];
  let path = `M${x} ${y}`;
  const curveTo = (/** @type {number} */ left, /** @type {number} */ top) =>
    `C${x} ${(y + top) / 2} ${left} ${(y + top) / 2} ${left} ${top}`;
  for (const row of rows.filter(([{ top }]) => top >= above.top && top < below.top)) {
    if (!row.includes(above)) {
      const hit = row.find(({ left, width }) => end > left - GAP / 2 && end < left + width + GAP / 2);
      const sides = hit ? [hit.left - GAP / 2, hit.left + hit.width + GAP / 2] : [end];
      const detour = (/** @type {number} */ at) => Math.abs(at - x) + Math.abs(at - end);
      const [gap] = sides.sort((a, b) => detour(a) - detour(b));
      const key = `${gap} ${row[0].top}`;
      const users = [...new Set(lanes.get(key)).add(above)];
      lanes.set(key, users);
      const through = gap + LANES[users.indexOf(above) % LANES.length];
      path += curveTo(through, row[0].top);
      x = through;
    }
    y = rowBottom(row);
    path += `V${y}`;
  }
  return path + curveTo(end, below.top);
}
