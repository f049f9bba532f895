// Where the boxes of a graph stand, for the room that there is. Text keeps its size: what does not fit beside goes below.
// Which node stands above which, and in what order, the member has said.

/** @typedef {import("./types.js").Overview} Overview */
/** @typedef {{left: number, top: number}} Box */

/** Pixels from one box to the next, at least and at most. */
const [NARROW, WIDE] = [132, 214];
const GAP = 16;
export const BOX_HEIGHT = 46;
/** Between layers there is room for the lines. */
const LAYER = BOX_HEIGHT + 34;
const ROW = BOX_HEIGHT + 24;

/**
 * @param {Overview} overview
 * @param {number} room in pixels
 * @returns {{boxes: Box[], width: number, height: number}} `width` of each box, `height` of all
 */
export function layout({ nodes, edges }, room) {
  const parts = connected(nodes.length, edges).map((part) => layers(part, nodes));
  const columns = parts.map((part) => part.columns);
  const most = Math.max(1, Math.floor((room + GAP) / NARROW));
  const widest = Math.max(1, ...columns.filter((it) => it <= most));
  const pitch = Math.min(
    WIDE,
    (room + GAP) / Math.min(most, Math.max(widest, columns.some((it) => it > most) ? most : 1)),
  );
  const width = Math.min(pitch, room) - GAP;
  /** @type {Box[]} */
  const boxes = new Array(nodes.length);
  let [left, top, shelf] = [0, 0, 0];
  for (const part of parts) {
    const isWide = part.columns > most;
    const placed = isWide ? wrapped(part, most, pitch) : plain(part, pitch);
    if (left > 0 && left + placed.width > room + GAP + 1) [left, top, shelf] = [0, top + shelf, 0];
    for (const { node, x, y } of placed.places) boxes[node] = { left: left + x, top: top + y };
    left += placed.width;
    shelf = Math.max(shelf, placed.height);
  }
  return { boxes, width, height: top + shelf };
}

/**
 * Lines between boxes that go around all others: one that went behind a box would seem to end there.
 * @param {{boxes: Box[], width: number}} laid
 * @returns {(above: Box, below: Box) => string} a path of SVG
 */
export function ways({ boxes, width }) {
  const tops = [...new Set(boxes.map((box) => box.top))].sort((a, b) => a - b);
  const rows = tops.map((top) => ({ top, row: boxes.filter((box) => box.top === top) }));
  return (above, below) => {
    const end = below.left + width / 2;
    let [x, y] = [above.left + width / 2, above.top + BOX_HEIGHT];
    // Folded boxes may require each other.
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
 * Edges that say more than the others do together: what is required anyway, by way of something else, needs no line.
 * @param {Overview} overview
 * @returns {Set<number>} their places in the list
 */
export function telling({ nodes, edges }) {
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
 * The parts of a graph that have nothing to do with each other, the largest first.
 * @param {number} count
 * @param {{from: number, to: number}[]} edges
 */
function connected(count, edges) {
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
  const known = new Map();
  for (const node of part) {
    const y = Math.round(nodes[node].y * 100);
    const layer = known.get(y);
    if (layer) layer.push(node);
    else known.set(y, [node]);
  }
  const layers = [...known.entries()].sort(([a], [b]) => a - b).map(([, layer]) => layer);
  const x = (/** @type {number} */ node) => nodes[node].x;
  let step = Infinity;
  for (const layer of layers) {
    layer.sort((a, b) => x(a) - x(b));
    for (let at = 1; at < layer.length; at++) step = Math.min(step, x(layer[at]) - x(layer[at - 1]));
  }
  const xs = part.map(x);
  const first = Math.min(...xs);
  const last = Math.max(...xs);
  // One column may hold nodes that stand a little beside each other.
  step = Number.isFinite(step) ? Math.max(step, 0.5) : Math.max(1, last - first);
  return {
    layers,
    columns: (last - first) / step + 1,
    column: (/** @type {number} */ node) => (x(node) - first) / step,
  };
}

/**
 * As the member has placed them.
 * @param {ReturnType<typeof layers>} part
 * @param {number} pitch
 */
function plain(part, pitch) {
  const places = part.layers.flatMap((layer, row) =>
    layer.map((node) => ({ node, x: part.column(node) * pitch, y: row * LAYER })),
  );
  return { places, width: part.columns * pitch, height: part.layers.length * LAYER };
}

/**
 * In as many rows as each layer takes. Every other row is shifted by half a box, so that lines come through.
 * @param {ReturnType<typeof layers>} part
 * @param {number} most
 * @param {number} pitch
 */
function wrapped(part, most, pitch) {
  const places = [];
  let y = 0;
  for (const layer of part.layers) {
    const rows = inRows(layer, most);
    const widest = Math.max(...rows.map((row) => row.length));
    for (const [at, row] of rows.entries()) {
      const isShifted = at % 2 === 1;
      const free = widest - (isShifted ? 1 : 0) - row.length;
      const left = (most - widest) / 2 + (isShifted ? 0.5 : 0) + Math.floor(free / 2);
      places.push(...row.map((node, place) => ({ node, x: (left + place) * pitch, y: y + at * ROW })));
    }
    y += (rows.length - 1) * ROW + LAYER;
  }
  return { places, width: most * pitch, height: y };
}

/**
 * Rows of nearly the same length, of which every other one has a box less.
 * @param {number[]} layer
 * @param {number} most
 */
function inRows(layer, most) {
  const room = (/** @type {number} */ rows, /** @type {number} */ widest) =>
    rows * widest - Math.floor(rows / 2);
  let count = 1;
  while (room(count, most) < layer.length) count++;
  let widest = most;
  while (widest > 1 && room(count, widest - 1) >= layer.length) widest--;
  /** @type {number[][]} */
  const rows = [];
  for (let from = 0; from < layer.length;) {
    const size = Math.max(1, rows.length % 2 === 1 ? widest - 1 : widest);
    rows.push(layer.slice(from, from + size));
    from += size;
  }
  return rows;
}
