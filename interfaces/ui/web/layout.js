// Fits the graph into the available width. The member computes the layers and the order of nodes. Layers that
// are too wide wrap onto more rows, so text is never scaled.

/** @typedef {import("./types.js").Overview} Overview */
/** @typedef {{left: number, top: number}} Box */

/** Minimum, usual and maximum horizontal distance between node origins, in pixels. */
const [MIN_PITCH, USUAL_PITCH, MAX_PITCH] = [132, 214, 420];
/** A graph with at most this many nodes wraps its layers instead of cutting labels. */
const MAX_SMALL_GRAPH = 40;
const GAP = 16;
export const BOX_HEIGHT = 46;
/** Vertical distance between layers, including space for edges. */
const LAYER = BOX_HEIGHT + 34;
const ROW = BOX_HEIGHT + 24;

/**
 * @param {Overview} overview
 * @param {number} availableWidth in pixels
 * @param {number} wantedWidth the width of a node at which no label is cut
 * @returns {{boxes: Box[], width: number, height: number}} `width` is per node; `height` is the total
 */
export function layout({ nodes, edges }, availableWidth, wantedWidth) {
  const parts = connectedComponents(nodes.length, edges).map((part) => layers(part, nodes));
  const columns = parts.map((part) => part.columns);
  const wanted = Math.min(MAX_PITCH, wantedWidth + GAP);
  const minPitch = Math.max(MIN_PITCH, nodes.length <= MAX_SMALL_GRAPH ? wanted : 0);
  const maxColumns = Math.max(1, Math.floor((availableWidth + GAP) / minPitch));
  const widest = Math.max(1, ...columns.filter((it) => it <= maxColumns));
  const pitch = Math.min(
    Math.max(USUAL_PITCH, wanted),
    (availableWidth + GAP) /
      Math.min(maxColumns, Math.max(widest, columns.some((it) => it > maxColumns) ? maxColumns : 1)),
  );
  const width = Math.min(pitch, availableWidth) - GAP;
  /** @type {Box[]} */
  const boxes = new Array(nodes.length);
  let [left, top, shelf] = [0, 0, 0];
  for (const part of parts) {
    const isWide = part.columns > maxColumns;
    const placed = isWide ? wrapped(part, maxColumns, pitch) : unwrapped(part, pitch);
    if (left > 0 && left + placed.width > availableWidth + GAP + 1) [left, top, shelf] = [0, top + shelf, 0];
    for (const { node, x, y } of placed.places) boxes[node] = { left: left + x, top: top + y };
    left += placed.width;
    shelf = Math.max(shelf, placed.height);
  }
  return { boxes, width, height: top + shelf };
}

/**
 * Returns a function that routes an edge around other nodes. An edge that passed behind a node would appear
 * to end at that node.
 * @param {{boxes: Box[], width: number}} laid
 * @returns {(above: Box, below: Box) => string} SVG path data
 */
export function edgeRouter({ boxes, width }) {
  const tops = [...new Set(boxes.map((box) => box.top))].sort((a, b) => a - b);
  const rows = tops.map((top) => ({ top, row: boxes.filter((box) => box.top === top) }));
  return (above, below) => {
    const end = below.left + width / 2;
    let [x, y] = [above.left + width / 2, above.top + BOX_HEIGHT];
    // Folded nodes can depend on each other, so an edge may point upwards or sideways.
    if (below.top <= above.top) return `M${x} ${y - BOX_HEIGHT / 2}L${end} ${below.top + BOX_HEIGHT / 2}`;
    const curve = (/** @type {number} */ left, /** @type {number} */ top) =>
      `C${x} ${(y + top) / 2} ${left} ${(y + top) / 2} ${left} ${top}`;
    let path = `M${x} ${y}`;
    for (const { top, row } of rows) {
      if (top <= y || top + BOX_HEIGHT >= below.top) continue;
      let through = x + ((end - x) * (top + BOX_HEIGHT / 2 - y)) / (below.top - y);
      const hit = row.find(({ left }) => through > left - GAP / 2 && through < left + width + GAP / 2);
      if (hit) through = through < hit.left + width / 2 ? hit.left - GAP / 2 : hit.left + width + GAP / 2;
      path += `${curve(through, top)}v${BOX_HEIGHT}`;
      [x, y] = [through, top + BOX_HEIGHT];
    }
    return path + curve(end, below.top);
  };
}

/**
 * Computes the transitive reduction: an edge that is implied by a longer path is not drawn.
 * @param {Overview} overview
 * @returns {Set<number>} indices of the edges to draw
 */
export function transitiveReduction({ nodes, edges }) {
  /** @type {number[][]} */
  const below = nodes.map(() => []);
  for (const { from, to } of edges) below[from]?.push(to);
  const reached = nodes.map((_, start) => {
    const found = new Set(below[start]);
    for (const at of found) for (const next of below[at]) found.add(next);
    return found;
  });
  const isImplied = (/** @type {{from: number, to: number}} */ { from, to }) =>
    below[from].some((via) => via !== to && reached[via].has(to) && !reached[via].has(from));
  return new Set(edges.flatMap((edge, at) => (isImplied(edge) ? [] : [at])));
}

/**
 * Returns the graph's connected components, largest first.
 * @param {number} count
 * @param {{from: number, to: number}[]} edges
 */
function connectedComponents(count, edges) {
  const parent = Array.from({ length: count }, (_, at) => at);
  const root = (/** @type {number} */ at) => {
    while (parent[at] !== at) at = parent[at] = parent[parent[at]];
    return at;
  };
  for (const { from, to } of edges) parent[root(from)] = root(to);
  /** @type {Map<number, number[]>} */
  const parts = new Map();
  for (let at = 0; at < count; at++) {
    const key = root(at);
    const part = parts.get(key);
    if (part) part.push(at);
    else parts.set(key, [at]);
  }
  return [...parts.values()].sort((a, b) => b.length - a.length);
}

/**
 * @param {number[]} part
 * @param {{x: number, y: number}[]} nodes
 */
function layers(part, nodes) {
  /** @type {Map<number, number[]>} */
  const layersByY = new Map();
  for (const node of part) {
    const y = Math.round(nodes[node].y * 100);
    const layer = layersByY.get(y);
    if (layer) layer.push(node);
    else layersByY.set(y, [node]);
  }
  const layers = [...layersByY.entries()].sort(([a], [b]) => a - b).map(([, layer]) => layer);
  const x = (/** @type {number} */ node) => nodes[node].x;
  let step = Infinity;
  for (const layer of layers) {
    layer.sort((a, b) => x(a) - x(b));
    for (let at = 1; at < layer.length; at++) step = Math.min(step, x(layer[at]) - x(layer[at - 1]));
  }
  const xs = part.map(x);
  const first = Math.min(...xs);
  const last = Math.max(...xs);
  // Nodes with slightly different x coordinates may share a column.
  step = Number.isFinite(step) ? Math.max(step, 0.5) : Math.max(1, last - first);
  return {
    layers,
    columns: (last - first) / step + 1,
    column: (/** @type {number} */ node) => (x(node) - first) / step,
  };
}

/**
 * Places nodes at the positions that the member computed.
 * @param {ReturnType<typeof layers>} part
 * @param {number} pitch
 */
function unwrapped(part, pitch) {
  const places = part.layers.flatMap((layer, row) =>
    layer.map((node) => ({ node, x: part.column(node) * pitch, y: row * LAYER })),
  );
  return { places, width: part.columns * pitch, height: part.layers.length * LAYER };
}

/**
 * Wraps each layer onto as many rows as needed. Alternate rows are offset by half a node to leave space for
 * edges.
 * @param {ReturnType<typeof layers>} part
 * @param {number} maxColumns
 * @param {number} pitch
 */
function wrapped(part, maxColumns, pitch) {
  const places = [];
  let y = 0;
  for (const layer of part.layers) {
    const rows = inRows(layer, maxColumns);
    const widest = Math.max(...rows.map((row) => row.length));
    for (const [at, row] of rows.entries()) {
      const isShifted = at % 2 === 1;
      const free = widest - (isShifted ? 1 : 0) - row.length;
      const left = (maxColumns - widest) / 2 + (isShifted ? 0.5 : 0) + Math.floor(free / 2);
      places.push(...row.map((node, column) => ({ node, x: (left + column) * pitch, y: y + at * ROW })));
    }
    y += (rows.length - 1) * ROW + LAYER;
  }
  return { places, width: maxColumns * pitch, height: y };
}

/**
 * Splits a layer into rows of similar length. Alternate rows have one node fewer.
 * @param {number[]} layer
 * @param {number} maxColumns
 */
function inRows(layer, maxColumns) {
  const capacity = (/** @type {number} */ rows, /** @type {number} */ widest) =>
    rows * widest - Math.floor(rows / 2);
  let count = 1;
  while (capacity(count, maxColumns) < layer.length) count++;
  let widest = maxColumns;
  while (widest > 1 && capacity(count, widest - 1) >= layer.length) widest--;
  /** @type {number[][]} */
  const rows = [];
  for (let from = 0; from < layer.length;) {
    const size = Math.max(1, rows.length % 2 === 1 ? widest - 1 : widest);
    rows.push(layer.slice(from, from + size));
    from += size;
  }
  return rows;
}
