// Elements, made and changed without markup: whatever text they get stays text.

/** @typedef {Node | string | number | false | null | undefined} Child */
/** @typedef {(event: any) => void} Handler */
/** @typedef {Record<string, string | number | boolean | null | undefined | Handler | Record<string, string>>} Properties */

// Characters that nobody sees and that change how others are read: controls, and those that turn the direction of a line.
// A line's end and a tab stay.
const UNSEEN =
  /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g;

/**
 * Text as it can be shown: what nobody would see is written out.
 * @param {string} text
 */
export function shown(text) {
  return text.replace(UNSEEN, (it) => `\\u{${it.charCodeAt(0).toString(16)}}`);
}

/** @type {WeakMap<Element, Record<string, Handler>>} */
const handlers = new WeakMap();

/**
 * Only the newest handler of a kind counts, so that an element can outlive the data that it was made for.
 * @param {Element} element
 * @param {string} type
 * @param {Handler} handler
 */
function on(element, type, handler) {
  const own = handlers.get(element) ?? {};
  handlers.set(element, own);
  if (!(type in own)) element.addEventListener(type, (event) => handlers.get(element)?.[type]?.(event));
  own[type] = handler;
}

/**
 * @param {Element} element
 * @param {Properties} properties
 * @param {Child[]} children
 */
function fill(element, properties, children) {
  for (const [name, value] of Object.entries(properties)) {
    if (value === false || value === null || value === undefined) continue;
    if (typeof value === "function") on(element, name, value);
    else if (typeof value === "object") {
      const { style } = /** @type {HTMLElement} */ (element);
      for (const [key, it] of Object.entries(value)) style.setProperty(key, it);
    } else element.setAttribute(name, value === true ? "" : shown(String(value)));
  }
  element.append(...nodes(children));
}

/**
 * @param {Child[]} children
 * @returns {Node[]}
 */
function nodes(children) {
  const there = children.filter((it) => it !== false && it !== null && it !== undefined && it !== "");
  return there.map((it) => (it instanceof Node ? it : document.createTextNode(shown(String(it)))));
}

/**
 * An element. A property that is a function handles the event of that name; `style` is an object.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Properties} [properties]
 * @param {Child[]} children
 * @returns {HTMLElementTagNameMap[T]}
 */
export function el(tag, properties = {}, ...children) {
  const element = document.createElement(tag);
  fill(element, properties, children);
  return element;
}

/**
 * An element of a drawing.
 * @param {string} tag
 * @param {Properties} [properties]
 * @param {Child[]} children
 */
export function svg(tag, properties = {}, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  fill(element, properties, children);
  return element;
}

/**
 * Has an element these children. Those that are there already stay, with their focus, and are only changed where they differ.
 * One with `data-key` is known by that.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function put(parent, ...children) {
  const focused = document.activeElement;
  arrange(parent, nodes(children));
  if (focused === document.activeElement || !(focused instanceof HTMLElement)) return;
  // What is moved or removed loses the focus, and a screen reader would begin at the top again.
  (focused.isConnected ? focused : headingOver(parent))?.focus({ preventScroll: true });
}

/**
 * Where the focus goes when what had it in this element is gone.
 * @param {Element | null} element
 * @returns {HTMLElement | null}
 */
export const headingOver = (element) =>
  element && (element.querySelector("h1[tabindex], h2[tabindex]") ?? headingOver(element.parentElement));

/**
 * @param {Element} parent
 * @param {Node[]} wanted
 */
function arrange(parent, wanted) {
  const keys = new Set(wanted.map(keyOf));
  /** @type {Map<string, Element>} */
  const known = new Map();
  for (const old of [...parent.children]) {
    const key = keyOf(old);
    if (key && keys.has(key)) known.set(key, old);
    // At once: all that comes after it would else be moved before it.
    else if (key) old.remove();
  }
  // What is there, and is given again itself, is nobody else's place.
  const lasting = new Set(wanted.filter((it) => it.parentNode === parent));
  let at = parent.firstChild;
  for (const next of wanted) {
    const key = keyOf(next);
    const free = at && !keyOf(at) && !lasting.has(/** @type {ChildNode} */ (at)) ? at : null;
    const old = lasting.has(next) ? next : key ? known.get(key) : free;
    if (old && isAlike(old, next)) {
      if (old === at) at = at.nextSibling;
      else parent.insertBefore(old, at);
      change(old, next);
    } else parent.insertBefore(next, at);
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? node.getAttribute("data-key") : null);

/**
 * @param {Node} old
 * @param {Node} next
 */
const isAlike = (old, next) => old === next || (old.nodeName === next.nodeName && keyOf(old) === keyOf(next));

/**
 * @param {Node} old
 * @param {Node} next
 */
function change(old, next) {
  if (old === next) return;
  if (!(old instanceof Element && next instanceof Element)) {
    if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
    return;
  }
  for (const { name, value } of [...next.attributes]) {
    if (old.getAttribute(name) === value) continue;
    // The rules for this page allow no attribute with a style in it, but a script may set one.
    if (name === "style") /** @type {HTMLElement} */ (old).style.cssText = value;
    else old.setAttribute(name, value);
  }
  for (const { name } of [...old.attributes]) {
    // Whoever has opened something wants it to stay open.
    if (!next.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  const [own, newest] = [handlers.get(old) ?? {}, handlers.get(next) ?? {}];
  for (const type of Object.keys(own)) if (!(type in newest)) own[type] = () => {};
  for (const [type, handler] of Object.entries(newest)) on(old, type, handler);
  arrange(old, [...next.childNodes]);
}
