// The texts of a submission: the template, environments, and the files that these include.

import { editor } from "./editor.js";
import { el, put } from "./dom.js";
import { name } from "./words.js";

/** @typedef {import("./types.js").Problem} Problem */
/** @typedef {import("./submission.js").Text} Text */
/** @typedef {{kind: Text["kind"], name: string, data: Uint8Array, isNew: boolean, text: string | null}} Document text: `null` if it is none */

const ENCODER = new TextEncoder();

/**
 * @param {Uint8Array} data
 * @returns {string | null}
 */
function readable(data) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(data);
    return text.includes("\0") ? null : text;
  } catch {
    return null;
  }
}

/** @param {() => void} edited */
export function documents(edited) {
  /** @type {Document[]} */
  let all = [];
  let at = 0;
  /** @type {Problem[]} */
  let problems = [];
  /**
   * What the next file is for.
   * @type {(files: File[]) => Promise<void>}
   */
  let take = async () => {};

  const writing = editor("Template", (text) => {
    const document = all[at];
    if (!document) return;
    Object.assign(document, { text, data: ENCODER.encode(text), isNew: true });
    edited();
  });
  /** @type {HTMLInputElement} */
  const chooser = el("input", {
    type: "file",
    hidden: true,
    "aria-label": "File",
    change: () => take([...(chooser.files ?? [])]).then(edited),
  });
  const tabs = el("div", { class: "documents", role: "group", "aria-label": "Texts" });
  const binary = el("p", { class: "hint" });
  const element = el("div", { class: "texts" }, tabs, writing.element, binary, chooser);

  /**
   * @param {boolean} multiple
   * @param {typeof take} then
   */
  function choose(multiple, then) {
    take = then;
    chooser.multiple = multiple;
    chooser.value = "";
    chooser.click();
  }

  /**
   * @param {Text["kind"]} kind
   * @param {string} name
   * @param {Uint8Array} data
   * @param {boolean} isNew
   */
  function add(kind, name, data, isNew) {
    const known = all.findIndex((it) => it.kind === kind && (it.name === name || kind === "KIND_TEMPLATE"));
    const document = { kind, name, data, isNew, text: readable(data) };
    if (known >= 0) all[known] = document;
    else all.push(document);
    return known >= 0 ? known : all.length - 1;
  }

  /** @param {File} file */
  const bytes = async (file) => new Uint8Array(await file.arrayBuffer());

  const openTemplate = () =>
    choose(false, async ([file]) => {
      if (file) open(add("KIND_TEMPLATE", file.name, await bytes(file), true));
    });
  const addFiles = () =>
    choose(true, async (files) => {
      for (const file of files) add("KIND_FILE", file.name, await bytes(file), true);
      draw();
    });
  const addEnvironment = () =>
    choose(true, async (files) => {
      for (const file of files) add("KIND_ENVIRONMENT", file.name, await bytes(file), true);
      draw();
    });

  /** @param {number} next */
  function open(next) {
    at = next;
    const document = all[at];
    const isText = document.text !== null;
    writing.element.hidden = !isText;
    put(binary, isText ? null : `${document.name} has ${document.data.length} bytes, which are no text.`);
    writing.set(document.text ?? "", document.name);
    draw();
  }

  function draw() {
    const own = all[at]?.name;
    writing.mark(problems.filter((it) => it.source === own));
    const tab = (/** @type {Document} */ it, /** @type {number} */ place) => {
      const bad = problems.filter(
        (problem) => problem.source === it.name && problem.severity === "error",
      ).length;
      return el(
        "button",
        {
          type: "button",
          "data-key": `${it.kind} ${it.name}`,
          "aria-pressed": String(place === at),
          click: () => open(place),
        },
        name(it.name),
        bad > 0
          ? el("span", { class: "many is-failed" }, `${bad}`, el("span", { class: "unseen" }, " problems"))
          : null,
      );
    };
    put(
      tabs,
      ...all.map(tab),
      el(
        "span",
        { class: "more", "data-key": "more" },
        el("button", { type: "button", class: "link", click: openTemplate }, "Open a template…"),
        el("button", { type: "button", class: "link", click: addFiles }, "Add files…"),
        el("button", { type: "button", class: "link", click: addEnvironment }, "Add an environment…"),
      ),
    );
  }

  return {
    element,
    /**
     * @param {string} template its name
     * @param {string} text
     * @param {Record<string, string>} files
     * @param {boolean} isNew the stack does not have it yet
     */
    set(template, text, files, isNew) {
      all = [];
      problems = [];
      add("KIND_TEMPLATE", template, ENCODER.encode(text), isNew);
      for (const [name, content] of Object.entries(files))
        add("KIND_FILE", name, ENCODER.encode(content), false);
      open(0);
    },
    /** Nothing can be written until there are texts again. */
    clear() {
      all = [];
      problems = [];
      writing.clear();
      put(tabs);
    },
    all: () => all,
    /** @param {Document[]} kept */
    restore(kept) {
      all = kept;
      problems = [];
      open(0);
    },
    template: () => all[0]?.text ?? "",
    /**
     * Of a stack that has the others already only those that were edited.
     * @param {boolean} whole
     * @returns {Text[]}
     */
    texts(whole) {
      const [template, ...others] = all;
      if (!template) return [];
      const first = whole || template.isNew ? template.data : new Uint8Array();
      return [{ ...template, data: first }, ...others.filter((it) => whole || it.isNew)].map(
        ({ kind, name, data }) => ({ kind, name, data }),
      );
    },
    /** @param {Problem[]} found */
    mark(found) {
      problems = found;
      draw();
    },
    /**
     * @param {string} source
     * @param {number} line
     * @param {number} column
     */
    goTo(source, line, column) {
      const place = all.findIndex((it) => it.name === source);
      if (place >= 0 && place !== at) open(place);
      writing.goTo(line, column);
    },
    /**
     * A file that the template includes under this name.
     * @param {string} wanted
     */
    choose: (wanted) =>
      choose(false, async ([file]) => {
        if (file) add("KIND_FILE", wanted, await bytes(file), true);
        draw();
      }),
  };
}
