// Nests the nodes of a graph in boxes: modules, nested templates, groups, and the instances of a block.
// Knows nothing about pixels, or about what the states of the nodes mean.

/**
 * A node, or a box around several items.
 * @typedef {object} Item
 * @property {string} key unique in the graph
 * @property {string} name a resource's name, a folded node's location, or a box's path
 * @property {string} type empty if the resources have several types
 * @property {boolean} folded whether a node stands for resources that it does not name
 * @property {number} total number of resources
 * @property {Record<string, number>} states number of resources in each state
 * @property {{x: number, y: number}} place position among its siblings, in the member's grid units
 * @property {Item[]} children empty for a node
 * @property {Link[]} links the dependencies between `children`
 * @property {Item | null} parent
 */
/** @typedef {{from: number, to: number}} Edge `from` requires `to`; both are indexes */
/** @typedef {Edge & {edges: Edge[]}} Link stands for the `edges` between the nodes of two siblings */
/** @typedef {Pick<Item, "name" | "type" | "folded" | "total" | "states" | "place"> & {resource?: string}} Node */
/** @typedef {{root: Item, nodes: Item[], edges: Edge[]}} Tree */

export const ORIGIN = { x: 0, y: 0 };

const collator = new Intl.Collator("en", { numeric: true });

/**
 * Returns the paths of the boxes around a node, outermost first. Must match `enclosing_boxes` in the member.
 * @param {Node} node
 */
function enclosingBoxes({ name, folded }) {
  const paths = [];
  let start = 0;
  for (const part of name.split("/")) {
    const end = start + part.length;
    const key = part.endsWith("]") ? part.indexOf("[") : -1;
    if (key > 0) paths.push(name.slice(0, start + key));
    if (part !== "" && (folded || end < name.length)) paths.push(name.slice(0, end));
    start = end + 1;
  }
  return paths;
}

/**
 * @param {string} key
 * @param {Partial<Item>} fields
 * @returns {Item}
 */
export function item(key, fields) {
  const empty = { name: "", type: "", folded: false, total: 0, states: {}, place: ORIGIN };
  return { key, ...empty, children: [], links: [], parent: null, ...fields };
}

/**
 * @param {object} graph
 * @param {Node[]} graph.nodes
 * @param {Edge[]} graph.edges
 * @param {{path: string, x: number, y: number}[]} graph.boxes
 * @param {number} [graph.maxChildren] a box with more items keeps only those that matter most
 * @param {(item: Item) => number} rank lower for the items that matter more
 * @returns {Tree}
 */
export function buildTree(graph, rank) {
  const places = new Map(graph.boxes.map((it) => [it.path, it]));
  const routes = graph.nodes.map(enclosingBoxes);
  const paths = new Set(routes.flat());
  const root = item("", {});
  /** @type {Map<string, Item>} */
  const boxes = new Map();
  const nodes = graph.nodes.map((node, at) => {
    // The resource that represents a nested template or group belongs with its contents.
    if (!node.folded && paths.has(node.name)) routes[at].push(node.name);
    let parent = root;
    for (const path of routes[at]) {
      const known = boxes.get(path);
      const box = known ?? item(`/${path}`, { name: path, place: places.get(path) ?? ORIGIN });
      if (!known) parent.children.push(box);
      boxes.set(path, (parent = box));
    }
    const [name, folded] = node.resource ? [node.resource, false] : [node.name, node.folded];
    const leaf = item(`${folded ? "+" : ""}${name} ${node.type}`, { ...node, name, folded });
    parent.children.push(leaf);
    return leaf;
  });
  simplify(root, rank, graph.maxChildren ?? Infinity);
  link(nodes, graph.edges);
  for (const box of [root, ...boxes.values()]) sortTwins(box);
  return { root, nodes, edges: graph.edges };
}

/**
 * Replaces each box around a single item with that item, limits the size of boxes, and adds up their states.
 * @param {Item} box
 * @param {(item: Item) => number} rank
 * @param {number} maxChildren
 */
function simplify(box, rank, maxChildren) {
  box.children = box.children.map((child) => {
    if (isBox(child)) simplify(child, rank, maxChildren);
    return child.children.length === 1 ? Object.assign(child.children[0], { place: child.place }) : child;
  });
  box.children.sort((a, b) => collator.compare(a.name, b.name));
  addUp(box, box.children);
  if (box.children.length > maxChildren) {
    const rest = item(`…${box.name}`, { name: box.name, folded: true });
    addUp(rest, box.children.sort((a, b) => rank(a) - rank(b)).splice(maxChildren - 1));
    box.children.push(rest);
  }
  for (const child of box.children) child.parent = box;
}

/**
 * @param {Item} sum
 * @param {Item[]} parts
 */
function addUp(sum, parts) {
  sum.type = parts.every((it) => it.type === parts[0].type) ? (parts[0]?.type ?? "") : "";
  for (const { total, states } of parts) {
    sum.total += total;
    for (const [state, count] of Object.entries(states)) sum.states[state] = (sum.states[state] ?? 0) + count;
  }
}

/**
 * Adds each edge to the innermost box that contains both of its ends.
 * @param {Item[]} nodes
 * @param {Edge[]} edges
 */
function link(nodes, edges) {
  /** @type {Map<string, Link>} */
  const links = new Map();
  for (const edge of edges) {
    const [one, other] = [ancestry(nodes[edge.from]), ancestry(nodes[edge.to])];
    const depth = one.findIndex((it, at) => it !== other[at]);
    // At depth 0, one of the nodes is among those that are not drawn.
    if (depth <= 0) continue;
    const box = one[depth - 1];
    const [from, to] = [box.children.indexOf(one[depth]), box.children.indexOf(other[depth])];
    const key = `${from} ${to} ${box.key}`;
    if (!links.has(key)) links.set(key, box.links[box.links.push({ from, to, edges: [] }) - 1]);
    links.get(key)?.edges.push(edge);
  }
}

/**
 * Puts siblings that have the same links in the order of their names. The member orders them arbitrarily.
 * @param {Item} box
 */
function sortTwins({ children, links }) {
  const neighbours = (/** @type {number} */ at) =>
    links.flatMap(({ from, to }) => (from === at ? [`>${to}`] : to === at ? [`<${from}`] : [])).sort().join();
  if (links.length === 0) return;
  for (const twins of groupBy([...children.keys()], neighbours)) {
    const places = twins.map((at) => children[at].place).sort((a, b) => a.y - b.y || a.x - b.x);
    for (const [order, at] of twins.entries()) children[at].place = places[order];
  }
}

/**
 * @template T
 * @param {T[]} values
 * @param {(value: T) => string | number} keyOf
 * @returns {T[][]} in the order of their first values
 */
export function groupBy(values, keyOf) {
  const groups = new Map();
  for (const value of values) {
    const key = keyOf(value);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(value);
  }
  return [...groups.values()];
}

/** @param {Item} item */
export const isBox = (item) => item.children.length > 0;

/**
 * Returns whether an item stands for the children of a box that are too many to draw.
 * @param {Item} item
 */
export const isRest = (item) => item.key.startsWith("…");

/**
 * Returns the root, the boxes around an item, and the item itself.
 * @param {Item} item
 * @returns {Item[]}
 */
export const ancestry = (item) => (item.parent ? [...ancestry(item.parent), item] : [item]);

/**
 * Computes the transitive reduction: a link that is implied by a longer path is not drawn.
 * @param {Item} box
 */
export function essentialLinks({ children, links }) {
  /** @type {number[][]} */
  const required = children.map(() => []);
  for (const { from, to } of links) required[from].push(to);
  const reached = children.map((_, start) => {
    const found = new Set(required[start]);
    for (const at of found) for (const next of required[at]) found.add(next);
    return found;
  });
  // Boxes and folded nodes can depend on each other. A path through such a cycle implies nothing.
  const implies = (/** @type {number} */ via, /** @type {Edge} */ { from, to }) =>
    via !== to && reached[via].has(to) && !reached[via].has(from) && !reached[to].has(via);
  return new Set(links.filter((it) => !required[it.from].some((via) => implies(via, it))));
}
