// The Source tab: the files of a Terraform configuration, grouped by module directory.

import { el, render } from "./dom.js";
import { name } from "./format.js";
import { retry } from "./live.js";
import { errorView } from "./notice.js";
import { downloadText } from "./submission.js";

/** @typedef {{path: string, text: string}} File */

/** Precedes each file in the response of `Stacks/Template`. */
const FILE_HEADING = /^# ==> (.*)\n/m;
/** Files of the root module start expanded unless they have more characters than this in total. */
const MAX_EXPANDED_CHARACTERS = 50_000;

/**
 * Returns the files of each directory. The root module, whose directory is empty, comes first.
 * @param {string} source
 */
function groupByDirectory(source) {
  const parts = source.split(FILE_HEADING);
  /** @type {Map<string, File[]>} */
  const groups = new Map();
  for (let at = 1; at < parts.length; at += 2) {
    const file = { path: parts[at], text: parts[at + 1].trimEnd() };
    const directory = file.path.slice(0, Math.max(0, file.path.lastIndexOf("/")));
    if (!groups.get(directory)?.push(file)) groups.set(directory, [file]);
  }
  return [...groups].sort(([a], [b]) => a.localeCompare(b));
}

/** @param {[string, File[]]} group */
function moduleSection([directory, files]) {
  const size = files.reduce((sum, it) => sum + it.text.length, 0);
  const open = !directory && size <= MAX_EXPANDED_CHARACTERS ? "" : null;
  const file = (/** @type {File} */ { path, text }) =>
    el(
      "details",
      { open },
      el("summary", {}, name(path.slice(path.lastIndexOf("/") + 1))),
      el("pre", { class: "template", tabindex: "0", role: "region", "aria-label": path }, text),
    );
  return el("section", { class: "source" }, el("h2", {}, name(directory || "Root module")), ...files.map(file));
}

/**
 * @param {import("./stack.js").Context} context
 * @returns {import("./stack.js").StackView}
 */
export function sourceView({ ref, signal }) {
  const element = el("div", { class: "wide" }, el("p", { class: "hint" }, "Loading"));
  let revision = -1;

  async function load() {
    const requestedRevision = revision;
    const groups = groupByDirectory(await downloadText("Stacks/Template", ref, signal));
    if (requestedRevision !== revision) return;
    const none = el("p", { class: "hint" }, "This stack has no Terraform files.");
    element.replaceChildren(...(groups.length > 0 ? groups.map(moduleSection) : [none]));
  }

  return {
    element,
    changed(stack) {
      if (stack.revision === revision || stack.status === "deleted") return;
      revision = stack.revision;
      retry(signal, load).catch((error) => signal.aborted || render(element, errorView(error)));
    },
  };
}
