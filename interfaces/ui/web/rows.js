// A list of which only the rows that are seen exist, so that it may be as long as it likes.

import { el, put } from "./dom.js";

/** Beyond the edges of the window, so that scrolling finds them there. */
const SPARE = 8;

/**
 * @template T
 * @typedef {object} Options
 * @property {string} label
 * @property {(item: T) => string} key
 * @property {(item: T) => Element[]} row what stands in a row; its first link is what the row opens
 * @property {() => number} height of a row, in pixels
 */

/**
 * Arrows, Home, End and the page keys go through it.
 * @template T
 * @param {Options<T>} options
 * @param {AbortSignal} signal
 */
export function rows(options, signal) {
  /** @type {T[]} */
  let items = [];
  /** Where the focus is or was: the one stop of the Tab key. */
  let at = 0;
  const element = el("ol", { class: "rows", "aria-label": options.label });

  function range() {
    const { top } = element.getBoundingClientRect();
    const height = options.height();
    const first = Math.max(0, Math.floor(-top / height) - SPARE);
    const last = Math.min(items.length, Math.ceil((innerHeight - top) / height) + SPARE);
    return { first: Math.min(first, last), last };
  }

  function draw() {
    const height = options.height();
    const { first, last } = range();
    const places = [];
    for (let place = first; place < last; place++) places.push(place);
    at = Math.max(0, Math.min(at, items.length - 1));
    // What has the focus stays, wherever it has scrolled to.
    if (items.length > 0 && !places.includes(at)) places.push(at);
    places.sort((a, b) => a - b);
    element.style.height = `${items.length * height}px`;
    put(
      element,
      ...places.map((place) => {
        const item = items[place];
        return el(
          "li",
          {
            "data-key": options.key(item),
            "data-place": place,
            "aria-posinset": place + 1,
            "aria-setsize": items.length,
            style: { top: `${place * height}px`, height: `${height}px` },
          },
          ...options.row(item),
        );
      }),
    );
    for (const link of element.querySelectorAll("a")) {
      const isStop = link.closest("li")?.getAttribute("data-place") === String(at);
      link.tabIndex = isStop ? 0 : -1;
    }
  }

  /** @param {number} place */
  function focus(place) {
    at = Math.max(0, Math.min(place, items.length - 1));
    const height = options.height();
    const top = element.getBoundingClientRect().top + at * height;
    if (top < 120) scrollBy(0, top - 120);
    else if (top + height > innerHeight) scrollBy(0, top + height - innerHeight);
    draw();
    /** @type {HTMLElement | null} */ (element.querySelector(`[data-place="${at}"] a`))?.focus({
      preventScroll: true,
    });
  }

  element.addEventListener("focusin", (event) => {
    const row = /** @type {Element} */ (event.target).closest("li");
    at = Number(row?.getAttribute("data-place") ?? at);
    for (const link of element.querySelectorAll("a")) link.tabIndex = row?.contains(link) ? 0 : -1;
  });
  element.addEventListener("keydown", (event) => {
    const page = Math.max(1, Math.floor(innerHeight / options.height()) - 2);
    /** @type {Record<string, number>} */
    const to = {
      ArrowDown: at + 1,
      ArrowUp: at - 1,
      PageDown: at + page,
      PageUp: at - page,
      Home: 0,
      End: items.length - 1,
    };
    if (!(event.key in to) || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    focus(to[event.key]);
  });
  let isDue = false;
  const soon = () => {
    if (isDue) return;
    isDue = true;
    requestAnimationFrame(() => {
      isDue = false;
      if (element.isConnected) draw();
    });
  };
  addEventListener("scroll", soon, { passive: true, signal });
  addEventListener("resize", soon, { signal });

  return {
    element,
    /** Those that are drawn. */
    seen: () => items.slice(range().first, range().last),
    /** @param {T[]} given */
    set(given) {
      // The arrows go on from the row that has the focus, wherever that is now.
      const key = element.querySelector("li:focus-within")?.getAttribute("data-key");
      const place = key ? given.findIndex((item) => options.key(item) === key) : -1;
      if (place >= 0) at = place;
      items = given;
      draw();
    },
  };
}
