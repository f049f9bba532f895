// Input fields for a template's parameters.

import { el, render } from "./dom.js";
import { name, value } from "./format.js";

/** @typedef {import("./types.js").ParameterValue} ParameterValue */
/** @typedef {{name: string, description: string, fallback: string, hidden: boolean}} ParameterDeclaration */

/**
 * Extracts parameter declarations from a template on a best-effort basis. The result is used only to label
 * fields; the cluster does the real parsing.
 * @param {string} template
 * @returns {ParameterDeclaration[]}
 */
export function declaredParameters(template) {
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
  /** @type {ParameterDeclaration[]} */
  const found = [];
  for (const line of block.split(/\r?\n/)) {
    const own = line.startsWith(indent) ? line.slice(indent.length) : "";
    const [, key] = /^["']?([\w.-]+)["']?:/.exec(own) ?? [];
    if (key) found.push({ name: key, description: "", fallback: "", hidden: false });
    const last = found.at(-1);
    if (!last) continue;
    const readField = (/** @type {string} */ fieldName) => {
      // A comma ends a value only inside a flow mapping.
      const pattern = own.includes("{")
        ? `[{,]\\s*${fieldName}:\\s*("[^"]*"|'[^']*'|\\[[^\\]]*\\]|[^,{}]+)`
        : `^\\s+${fieldName}:\\s*(?![>|\\s])(.+?)(?:\\s+#.*)?$`;
      return new RegExp(pattern).exec(own)?.[1].trim() ?? "";
    };
    last.description ||= readField("description");
    last.fallback ||= readField("default");
    last.hidden ||= /^["']?(true|yes|on)\b/i.test(readField("hidden"));
  }
  return found;
}

/** @param {() => void} edited */
export function parameterFields(edited) {
  /**
   * The values that the user has entered, by parameter name.
   * @type {Map<string, string>}
   */
  const entered = new Map();
  /** @type {Map<string, ParameterValue>} */
  let stored = new Map();
  /**
   * Parameters that currently have a field. Input for other parameters is not sent, because the user could
   * not clear it.
   */
  let names = new Set();
  const element = el("div", { class: "parameters" });

  /** @param {ParameterDeclaration} parameter */
  function field(parameter) {
    const old = stored.get(parameter.name);
    const isHidden = parameter.hidden || Boolean(old?.hidden);
    const input = el("input", {
      id: `parameter-${parameter.name}`,
      type: isHidden ? "password" : "text",
      autocomplete: "off",
      spellcheck: "false",
      placeholder: isHidden
        ? old?.given
          ? "unchanged"
          : ""
        : parameter.fallback
          ? `default: ${parameter.fallback}`
          : "",
      input: ({ target }) => (entered.set(parameter.name, target.value), edited()),
    });
    input.value = entered.get(parameter.name) ?? (old?.given && !isHidden ? value(old.json) : "");
    return el(
      "div",
      { class: "field", "data-key": parameter.name },
      el("label", { for: `parameter-${parameter.name}` }, name(parameter.name)),
      input,
      parameter.description ? el("p", { class: "hint" }, parameter.description) : null,
      old?.hidden && !old.given && !parameter.fallback
        ? el(
            "p",
            { class: "hint" },
            "The default is sensitive and was omitted. Enter a value if you edit the template.",
          )
        : null,
    );
  }

  return {
    element,
    /**
     * @param {ParameterDeclaration[]} declared
     * @param {ParameterValue[]} [values]
     */
    set(declared, values) {
      if (values) {
        stored = new Map(values.map((it) => [it.name, it]));
        // Remove the fields first, because a reused field would keep its old value.
        render(element);
      }
      names = new Set(declared.map((it) => it.name));
      render(element, ...declared.map(field));
    },
    clear: () => entered.clear(),
    /** Returns the values to submit and the names of the parameters to reset to their defaults. */
    changed() {
      // A hidden parameter's field starts empty, so empty means "unchanged" rather than "reset".
      const wasShown = (/** @type {string} */ key) => stored.get(key)?.given && !stored.get(key)?.hidden;
      const entries = [...entered].filter(([key, text]) => names.has(key) && (text !== "" || wasShown(key)));
      return {
        parameters: entries.filter(([, text]) => text !== "").map(([name, value]) => ({ name, value })),
        clear_parameters: entries.filter(([, text]) => text === "").map(([name]) => name),
      };
    },
  };
}
