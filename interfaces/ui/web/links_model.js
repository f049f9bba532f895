// The graph of linked stacks, in which a reader uses the outputs of its sources. Knows nothing about pixels.

import { groupBy } from "./graph_tree.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").StackName} StackName */
/**
 * @typedef {object} LinkNode
 * @property {string} key `NAMESPACE/NAME`
 * @property {StackName} ref
 * @property {Stack | null} stack `null` for a source that is deleted or not visible
 * @property {string[]} sources keys
 * @property {LinkNode[]} [folded] the readers that this node stands for
 */

/** Readers with the same sources are folded above this number, so that the next layer stays in view. */
const MAX_SIBLINGS = 12;

const collator = new Intl.Collator("en", { numeric: true });

/** @param {StackName} stack */
export const keyOf = ({ namespace, name }) => `${namespace}/${name}`;

/** @param {LinkNode} node */
export const isOutOfDate = ({ stack }) => (stack?.out_of_date.length ?? 0) > 0;

/** @param {LinkNode} node */
export const awaitsReview = ({ stack }) => Boolean(stack?.open_review);

/**
 * Returns the stacks that read or are read, sorted by key.
 * @param {Stack[]} stacks
 * @returns {LinkNode[]}
 */
export function linkedStacks(stacks) {
  // During a replacement, the newer of two stacks has the name.
  const byKey = new Map([...stacks].sort((a, b) => a.id - b.id).map((it) => [keyOf(it), it]));
  const readers = [...byKey.values()].filter((it) => it.sources.length > 0);
  const refs = new Map([...readers, ...readers.flatMap((it) => it.sources)].map((it) => [keyOf(it), it]));
  const nodes = [...refs].map(([key, { namespace, name }]) => {
    const stack = byKey.get(key) ?? null;
    return { key, ref: { namespace, name }, stack, sources: [...new Set(stack?.sources.map(keyOf))] };
  });
  return nodes.sort((a, b) => collator.compare(a.key, b.key));
}

/**
 * Returns the keys of each node's readers.
 * @param {LinkNode[]} nodes
 */
function readersByKey(nodes) {
  const readers = new Map(nodes.map((it) => [it.key, /** @type {string[]} */ ([])]));
  for (const { key, sources } of nodes) for (const source of sources) readers.get(source)?.push(key);
  return readers;
}

/**
 * Returns the matching nodes with their transitive sources and readers.
 * @param {LinkNode[]} nodes
 * @param {(node: LinkNode) => boolean} matches
 */
export function around(nodes, matches) {
  const reach = (/** @type {Map<string, string[]>} */ next) => {
    const found = new Set(nodes.filter(matches).map((it) => it.key));
    for (const key of found) for (const it of next.get(key) ?? []) found.add(it);
    return [...found];
  };
  const kept = new Set([...reach(new Map(nodes.map((it) => [it.key, it.sources]))), ...reach(readersByKey(nodes))]);
  return nodes.filter((it) => kept.has(it.key)).map((it) => ({ ...it, sources: it.sources.filter((key) => kept.has(key)) }));
}

/**
 * Folds each large group of readers that have the same sources and no readers. Those that need attention are
 * folded last.
 * @param {LinkNode[]} nodes
 * @param {Set<string>} expanded the keys of the folded nodes that the user has opened
 * @returns {LinkNode[]}
 */
export function foldSiblings(nodes, expanded) {
  const readers = readersByKey(nodes);
  const groupKey = (/** @type {LinkNode} */ it) => (readers.get(it.key)?.length ? it.key : `+${it.sources.join()}`);
  const urgency = (/** @type {LinkNode} */ it) => 2 * Number(awaitsReview(it)) + Number(isOutOfDate(it));
  return groupBy(nodes, groupKey).flatMap((group) => {
    const key = groupKey(group[0]);
    if (group.length <= MAX_SIBLINGS) return group;
    const folded = group.sort((a, b) => urgency(b) - urgency(a)).splice(MAX_SIBLINGS - 1);
    // The node stays when it is opened, so that it keeps the focus and can be closed again.
    return [...group, { ...folded[0], key, stack: null, folded }, ...(expanded.has(key) ? folded : [])];
  });
}

/**
 * Places each reader in a layer below its sources, and near their middle. In a cycle, one link points up.
 * @param {LinkNode[]} nodes
 * @returns {Map<string, {x: number, y: number}>}
 */
export function inLayers(nodes) {
  const readers = readersByKey(nodes);
  // The reverse postorder of a depth-first search is a topological order of the links that close no cycle.
  const [seen, order] = [new Set(), /** @type {string[]} */ ([])];
  const visit = (/** @type {string} */ key) => {
    if (seen.has(key)) return;
    seen.add(key);
    readers.get(key)?.forEach(visit);
    order.push(key);
  };
  for (const { key } of [...nodes.filter((it) => it.sources.length === 0), ...nodes]) visit(key);

  const sources = new Map(nodes.map((it) => [it.key, it.sources]));
  /** @type {Map<string, {x: number, y: number}>} */
  const places = new Map();
  const placed = (/** @type {string} */ key) => (sources.get(key) ?? []).flatMap((it) => places.get(it) ?? []);
  for (const key of order.reverse()) places.set(key, { x: 0, y: Math.max(-1, ...placed(key).map((it) => it.y)) + 1 });

  const placeOf = (/** @type {LinkNode} */ it) => places.get(it.key) ?? { x: 0, y: 0 };
  const middle = (/** @type {LinkNode} */ node) => {
    const above = placed(node.key).filter((it) => it.y < placeOf(node).y);
    return above.reduce((sum, it) => sum + it.x / above.length, 0);
  };
  const topDown = [...nodes].sort((a, b) => placeOf(a).y - placeOf(b).y);
  for (const layer of groupBy(topDown, (it) => placeOf(it).y))
    for (const siblings of groupBy(layer, middle))
      for (const [at, node] of siblings.entries()) {
        const { y } = placeOf(node);
        // Siblings spread less than their sources do, so that their groups do not overlap.
        placeOf(node).x = y === 0 ? at : middle(node) + ((at + 0.5) / siblings.length - 0.5) / y;
      }
  return places;
}
