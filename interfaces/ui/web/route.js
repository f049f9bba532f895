// Which page an address means, and the address of each page.

/** @typedef {"graph"|"resources"|"events"|"outputs"|"revisions"|"change"} View */
/**
 * @typedef {{page: "stacks"} | {page: "cluster"} | {page: "new"} | {page: "none"}
 *   | {page: "stack", namespace: string, name: string, view: View, resource: string}} Place
 */

const ROOT = "/ui/";
const VIEWS = ["resources", "events", "outputs", "revisions", "change"];

/**
 * @param {string} path
 * @returns {Place}
 */
export function read(path) {
  /** @type {string[]} */
  let parts;
  try {
    parts = path.slice(ROOT.length).split("/").filter(Boolean).map(decodeURIComponent);
  } catch {
    return { page: "none" };
  }
  const [page = "stacks", namespace, name, view = "graph", resource = ""] = parts;
  if (page === "cluster" || page === "new") return { page };
  if (page !== "stacks") return { page: "none" };
  if (!namespace) return { page };
  if (!name) return { page: "none" };
  if (view === "resource" && resource) return { page: "stack", namespace, name, view: "graph", resource };
  const known = /** @type {View} */ (VIEWS.includes(view) ? view : "graph");
  return { page: "stack", namespace, name, view: known, resource: "" };
}

/**
 * @param {{namespace: string, name: string}} stack
 * @param {string} [view]
 */
export function toStack({ namespace, name }, view = "") {
  const path = [namespace || "default", name].map(encodeURIComponent).join("/");
  return `${ROOT}stacks/${path}${view && view !== "graph" ? `/${view}` : ""}`;
}

/**
 * @param {{namespace: string, name: string}} stack
 * @param {string} resource
 */
export const toResource = (stack, resource) => toStack(stack, `resource/${encodeURIComponent(resource)}`);

/** @type {() => void} */
let moved = () => {};

/**
 * Has addresses of these pages opened without loading anything anew.
 * @param {() => void} show
 */
export function begin(show) {
  moved = show;
  window.addEventListener("popstate", show);
  document.addEventListener("click", (event) => {
    const link = event.target instanceof Element ? event.target.closest("a") : null;
    const isPlain = event.button === 0 && !(event.metaKey || event.ctrlKey || event.shiftKey || event.altKey);
    if (!link || !isPlain || event.defaultPrevented || link.target || link.hasAttribute("download")) return;
    if (link.origin !== location.origin || !link.pathname.startsWith(ROOT) || link.hash) return;
    event.preventDefault();
    go(link.pathname + link.search);
  });
}

/** @param {string} address */
export function go(address) {
  if (address !== location.pathname + location.search) history.pushState(null, "", address);
  moved();
}

/**
 * The same page with other words in its address, such as what is searched for.
 * @param {Record<string, string>} words
 */
export function remember(words) {
  const query = new URLSearchParams(Object.entries(words).filter(([, value]) => value !== ""));
  const text = query.toString();
  history.replaceState(history.state, "", location.pathname + (text ? `?${text}` : ""));
}
