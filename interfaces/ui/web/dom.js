// Creates and updates DOM elements without parsing HTML, so that strings are never interpreted as markup.

/** @typedef {Node | string | number | false | null | undefined} Child */
/** @typedef {(event: any) => void} Handler */
/** @typedef {Record<string, string | number | boolean | null | undefined | Handler | Record<string, string>>} Properties */

// Invisible characters that can disguise text: control, zero-width and bidirectional formatting characters.
// Newline and tab are allowed.
const INVISIBLE_CHARACTERS =
  /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g;

/**
 * Replaces invisible characters with visible escape sequences.
 * @param {string} text
 */
export function escapeInvisible(text) {
  return text.replace(INVISIBLE_CHARACTERS, (it) => `\\u{${it.charCodeAt(0).toString(16)}}`);
}

/** @type {WeakMap<Element, Record<string, Handler>>} */
const handlers = new WeakMap();

/**
 * Sets the handler for an event type, replacing the previous handler, so that an element can be reused with
 * new data.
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
    } else element.setAttribute(name, value === true ? "" : escapeInvisible(String(value)));
  }
  element.append(...nodes(children));
}

/**
 * @param {Child[]} children
 * @returns {Node[]}
 */
function nodes(children) {
  const present = children.filter((it) => it !== false && it !== null && it !== undefined && it !== "");
  return present.map((it) =>
    it instanceof Node ? it : document.createTextNode(escapeInvisible(String(it))),
  );
}

/**
 * Creates an HTML element. Function-valued properties become event handlers, and `style` takes an object.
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
 * Creates an SVG element.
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
 * Reconciles the children of `parent` with `children`. Existing nodes are updated in place and keep their
 * focus. Elements with a `data-key` attribute are matched by that key.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function render(parent, ...children) {
  const focused = document.activeElement;
  reconcile(parent, nodes(children));
  if (focused === document.activeElement || !(focused instanceof HTMLElement)) return;
  // Moving or removing an element drops its focus, which would send a screen reader back to the top.
  (focused.isConnected ? focused : nearestHeading(parent))?.focus({ preventScroll: true });
}

/**
 * Returns the nearest heading that can take the focus when the focused element is removed.
 * @param {Element | null} element
 * @returns {HTMLElement | null}
 */
export const nearestHeading = (element) =>
  element && (element.querySelector("h1[tabindex], h2[tabindex]") ?? nearestHeading(element.parentElement));

/**
 * @param {Element} parent
 * @param {Node[]} wanted
 */
function reconcile(parent, wanted) {
  const keys = new Set(wanted.map(keyOf));
  /** @type {Map<string, Element>} */
  const byKey = new Map();
  for (const old of [...parent.children]) {
    const key = keyOf(old);
    if (key && keys.has(key)) byKey.set(key, old);
    // Remove stale elements now, or all following siblings would have to be moved in front of them.
    else if (key) old.remove();
  }
  // A current child that is passed in again must not be reused for a different node.
  const retained = new Set(wanted.filter((it) => it.parentNode === parent));
  let cursor = parent.firstChild;
  for (const next of wanted) {
    const key = keyOf(next);
    const free = cursor && !keyOf(cursor) && !retained.has(/** @type {ChildNode} */ (cursor)) ? cursor : null;
    const old = retained.has(next) ? next : key ? byKey.get(key) : free;
    if (old && canReuse(old, next)) {
      if (old === cursor) cursor = cursor.nextSibling;
      else parent.insertBefore(old, cursor);
      patchNode(old, next);
    } else parent.insertBefore(next, cursor);
  }
  while (cursor) {
    const next = cursor.nextSibling;
    cursor.remove();
    cursor = next;
  }
}

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? node.getAttribute("data-key") : null);

/**
 * @param {Node} old
 * @param {Node} next
 */
const canReuse = (old, next) =>
  old === next || (old.nodeName === next.nodeName && keyOf(old) === keyOf(next));

/**
 * @param {Node} old
 * @param {Node} next
 */
function patchNode(old, next) {
  if (old === next) return;
  if (!(old instanceof Element && next instanceof Element)) {
    if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
    return;
  }
  for (const { name, value } of [...next.attributes]) {
    if (old.getAttribute(name) === value) continue;
    // The Content Security Policy forbids setting the `style` attribute, but allows `style.cssText`.
    if (name === "style") /** @type {HTMLElement} */ (old).style.cssText = value;
    else old.setAttribute(name, value);
  }
  for (const { name } of [...old.attributes]) {
    // Keep `<details>` elements that the user has expanded open.
    if (!next.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  const [own, newest] = [handlers.get(old) ?? {}, handlers.get(next) ?? {}];
  for (const type of Object.keys(own)) if (!(type in newest)) own[type] = () => {};
  for (const [type, handler] of Object.entries(newest)) on(old, type, handler);
  reconcile(old, [...next.childNodes]);
}
