// Keyboard and pointer handling for a graph: a single tab stop, arrow keys, and emphasis on the active item's
// edges. Each item is an `li` with a `data-key`, and each line has the keys of its ends in `data-ends`.

import { render } from "./dom.js";

/** @type {Record<string, [number, number]>} */
const DIRECTIONS = { ArrowDown: [0, 1], ArrowUp: [0, -1], ArrowRight: [1, 0], ArrowLeft: [-1, 0] };

/**
 * Returns a function that replaces the graph's items and lines. The items' controls must have a `tabindex`
 * of -1.
 * @param {HTMLElement} boxes
 * @param {Element} lines
 */
export function navigable(boxes, lines) {
  /** Key of the only item in the tab order. */
  let tabStop = "";
  const controls = () => /** @type {HTMLElement[]} */ ([...boxes.querySelectorAll("[tabindex]")]);

  /** Emphasizes the edges of the item under the pointer, or else of the item with the keyboard's focus. */
  function emphasize() {
    const active = boxes.querySelector("li > :hover") ?? boxes.querySelector(":focus-visible");
    const key = active?.closest("li")?.getAttribute("data-key");
    for (const line of [...lines.children]) {
      const isNear = JSON.parse(line.getAttribute("data-ends") ?? "[]").includes(key);
      // The last line is drawn on top.
      if (line.classList.toggle("is-near", isNear)) lines.append(line);
    }
  }

  boxes.addEventListener("keydown", (event) => {
    const [direction, from] = [DIRECTIONS[event.key], document.activeElement];
    if (!direction || !from || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    nearest(from, controls(), direction)?.focus();
  });
  boxes.addEventListener("focusin", ({ target }) => {
    tabStop = /** @type {Element} */ (target).closest("li")?.getAttribute("data-key") ?? "";
    for (const it of controls()) it.tabIndex = it === target ? 0 : -1;
  });
  for (const type of ["pointerover", "pointerleave", "focusin", "focusout"]) boxes.addEventListener(type, emphasize);

  return (/** @type {Element[]} */ items, /** @type {Element[]} */ paths) => {
    const stop = items.find((it) => it.getAttribute("data-key") === tabStop) ?? items[0];
    stop?.querySelector("[tabindex]")?.setAttribute("tabindex", "0");
    render(boxes, ...items);
    render(lines, ...paths);
    emphasize();
  };
}

/**
 * Calls `draw` whenever the size of `element` changes.
 * @param {Element} element
 * @param {() => void} draw
 * @param {AbortSignal} signal
 */
export function onResize(element, draw, signal) {
  // Defer drawing: it sets the height, and a `ResizeObserver` callback must not resize its target.
  const observer = new ResizeObserver(() => requestAnimationFrame(draw));
  observer.observe(element);
  signal.addEventListener("abort", () => observer.disconnect(), { once: true });
}

/**
 * Returns the nearest control in the given direction.
 * @param {Element} from
 * @param {HTMLElement[]} all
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
