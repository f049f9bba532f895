// Client-side routing: parses and builds the UI's URLs.

/** @typedef {"graph"|"resources"|"events"|"outputs"|"source"|"revisions"|"change"} View */
/**
 * @typedef {{page: "stacks"} | {page: "links"} | {page: "cluster"} | {page: "new"} | {page: "none"}
 *   | {page: "reviews", namespace: string, id: string}
 *   | {page: "stack", namespace: string, name: string, view: View, resource: string}} Route
 */

const ROOT = "/ui/";
const VIEWS = ["resources", "events", "outputs", "source", "revisions", "change"];

/**
 * @param {string} path
 * @returns {Route}
 */
export function parseRoute(path) {
  /** @type {string[]} */
  let parts;
  try {
    parts = path.slice(ROOT.length).split("/").filter(Boolean).map(decodeURIComponent);
  } catch {
    return { page: "none" };
  }
  const [page = "stacks", namespace, name, view = "graph", resource = ""] = parts;
  if (page === "links" || page === "cluster" || page === "new") return { page };
  if (page === "reviews") return { page, namespace: namespace ?? "", id: name ?? "" };
  if (page !== "stacks") return { page: "none" };
  if (!namespace) return { page };
  if (!name) return { page: "none" };
  if (view === "resource" && resource) return { page: "stack", namespace, name, view: "graph", resource };
  const validView = /** @type {View} */ (VIEWS.includes(view) ? view : "graph");
  return { page: "stack", namespace, name, view: validView, resource: "" };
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

/** @param {{namespace: string, name: string}} stack the stack whose sources and readers to show */
export const toLinks = ({ namespace, name }) => `${ROOT}links?${new URLSearchParams({ q: `${namespace}/${name}` })}`;

/** @param {{namespace: string, id: string}} review */
export const toReview = ({ namespace, id }) =>
  `${ROOT}reviews/${[namespace, id].map(encodeURIComponent).join("/")}`;

/** @type {() => void} */
let onNavigate = () => {};

/**
 * Intercepts internal links and history navigation, so that they do not reload the page.
 * @param {() => void} show
 */
export function startRouter(show) {
  onNavigate = show;
  window.addEventListener("popstate", show);
  document.addEventListener("click", (event) => {
    const link = event.target instanceof Element ? event.target.closest("a") : null;
    const isPlain = event.button === 0 && !(event.metaKey || event.ctrlKey || event.shiftKey || event.altKey);
    if (!link || !isPlain || event.defaultPrevented || link.target || link.hasAttribute("download")) return;
    if (link.origin !== location.origin || !link.pathname.startsWith(ROOT) || link.hash) return;
    event.preventDefault();
    navigate(link.pathname + link.search);
  });
}

/** @param {string} url */
export function navigate(url) {
  if (url !== location.pathname + location.search) history.pushState(null, "", url);
  onNavigate();
}

/**
 * Replaces the current URL's query string, for example to record search filters.
 * @param {Record<string, string>} parameters
 */
export function setQuery(parameters) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value !== ""));
  const text = query.toString();
  history.replaceState(history.state, "", location.pathname + (text ? `?${text}` : ""));
}
