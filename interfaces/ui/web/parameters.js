// The parameters that a template has, with a field for each.

import { el, put } from "./dom.js";
import { name, value } from "./words.js";

/** @typedef {import("./types.js").ParameterValue} ParameterValue */
/** @typedef {{name: string, description: string, fallback: string, hidden: boolean}} Declared */

/**
 * The parameters that a template declares, as far as its lines tell. The cluster reads it; this is only for the labels.
 * @param {string} template
 * @returns {Declared[]}
 */
export function declaredIn(template) {
  try {
    const { parameters, Parameters } = JSON.parse(template);
    return Object.entries(parameters ?? Parameters ?? {}).map(([name, it]) => ({
      name,
      description: String(it?.description ?? it?.Description ?? ""),
      fallback: value(JSON.stringify(it?.default ?? it?.Default ?? "")),
      hidden: String(it?.hidden ?? it?.NoEcho) === "true",
    }));
  } catch {
    return declaredInYaml(template);
  }
}

/** @param {string} template */
function declaredInYaml(template) {
  const block =
    /^parameters:[ \t]*\r?\n((?:[ \t]+.*\r?\n|[ \t]*\r?\n|#.*\r?\n)*)/m.exec(`${template}\n`)?.[1] ?? "";
  const indent = /^[ \t]*(?=[^ \t#\r\n])/m.exec(block)?.[0] ?? "  ";
  /** @type {Declared[]} */
  const found = [];
  for (const line of block.split(/\r?\n/)) {
    const own = line.startsWith(indent) ? line.slice(indent.length) : "";
    const [, key] = /^["']?([\w.-]+)["']?:/.exec(own) ?? [];
    if (key) found.push({ name: key, description: "", fallback: "", hidden: false });
    const last = found.at(-1);
    if (!last) continue;
    const said = (/** @type {string} */ word) => {
      // Only between braces does a comma end a value.
      const pattern = own.includes("{")
        ? `[{,]\\s*${word}:\\s*("[^"]*"|'[^']*'|\\[[^\\]]*\\]|[^,{}]+)`
        : `^\\s+${word}:\\s*(?![>|\\s])(.+?)(?:\\s+#.*)?$`;
      return new RegExp(pattern).exec(own)?.[1].trim() ?? "";
    };
    last.description ||= said("description");
    last.fallback ||= said("default");
    last.hidden ||= /^["']?(true|yes|on)\b/i.test(said("hidden"));
  }
  return found;
}

/** @param {() => void} edited */
export function parameterFields(edited) {
  /**
   * What somebody has typed.
   * @type {Map<string, string>}
   */
  const typed = new Map();
  /** @type {Map<string, ParameterValue>} */
  let known = new Map();
  /** Those that have a field: what was typed for another could not be taken back. */
  let names = new Set();
  const element = el("div", { class: "parameters" });

  /** @param {Declared} it */
  function field(it) {
    const old = known.get(it.name);
    const isHidden = it.hidden || Boolean(old?.hidden);
    const input = el("input", {
      id: `parameter-${it.name}`,
      type: isHidden ? "password" : "text",
      autocomplete: "off",
      spellcheck: "false",
      placeholder: isHidden ? (old?.given ? "stays as it is" : "") : it.fallback ? `default: ${it.fallback}` : "",
      input: ({ target }) => (typed.set(it.name, target.value), edited()),
    });
    input.value = typed.get(it.name) ?? (old?.given && !isHidden ? value(old.json) : "");
    return el(
      "div",
      { class: "field", "data-key": it.name },
      el("label", { for: `parameter-${it.name}` }, name(it.name)),
      input,
      it.description ? el("p", { class: "hint" }, it.description) : null,
      old?.hidden && !old.given && !it.fallback
        ? el("p", { class: "hint" }, "Its default is secret and left out: an edited template needs a value.")
        : null,
    );
  }

  return {
    element,
    /**
     * @param {Declared[]} declared
     * @param {ParameterValue[]} [given]
     */
    set(declared, given) {
      if (given) {
        known = new Map(given.map((it) => [it.name, it]));
        // A field that stays keeps its text.
        put(element);
      }
      names = new Set(declared.map((it) => it.name));
      put(element, ...declared.map(field));
    },
    clear: () => typed.clear(),
    /** What is to be sent: values, and the names of those that have their defaults again. */
    changed() {
      // The field of a hidden one is empty from the start, and says that it stays.
      const wasShown = (/** @type {string} */ key) => known.get(key)?.given && !known.get(key)?.hidden;
      const entries = [...typed].filter(([key, text]) => names.has(key) && (text !== "" || wasShown(key)));
      return {
        parameters: entries.filter(([, text]) => text !== "").map(([name, value]) => ({ name, value })),
        clear_parameters: entries.filter(([, text]) => text === "").map(([name]) => name),
      };
    },
  };
}
