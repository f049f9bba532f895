// Tabbed editor for the documents of a submission: the template, environments and included files.

import { el, render } from "./dom.js";
import { editor } from "./editor.js";
import { name } from "./format.js";

/** @typedef {import("./types.js").Problem} Problem */
/** @typedef {import("./submission.js").Text} Text */
/** @typedef {{kind: Text["kind"], name: string, data: Uint8Array, isNew: boolean, text: string | null}} Document `text` is `null` for binary data */

const ENCODER = new TextEncoder();

/**
 * @param {Uint8Array} data
 * @returns {string | null}
 */
function decodeText(data) {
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
  let activeIndex = 0;
  /** @type {Problem[]} */
  let problems = [];
  /**
   * Handler for the next selection in the file chooser.
   * @type {(files: File[]) => Promise<void>}
   */
  let onFilesChosen = async () => {};

  const textEditor = editor("Template", (text) => {
    const document = all[activeIndex];
    if (!document) return;
    Object.assign(document, { text, data: ENCODER.encode(text), isNew: true });
    edited();
  });
  /** @type {HTMLInputElement} */
  const chooser = el("input", {
    type: "file",
    hidden: true,
    "aria-label": "File",
    change: () => onFilesChosen([...(chooser.files ?? [])]).then(edited),
  });
  const tabs = el("div", { class: "documents", role: "group", "aria-label": "Documents" });
  const binary = el("p", { class: "hint" });
  const element = el("div", { class: "texts" }, tabs, textEditor.element, binary, chooser);

  /**
   * @param {boolean} multiple
   * @param {typeof onFilesChosen} handler
   */
  function choose(multiple, handler) {
    onFilesChosen = handler;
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
    const existingIndex = all.findIndex(
      (it) => it.kind === kind && (it.name === name || kind === "KIND_TEMPLATE"),
    );
    const document = { kind, name, data, isNew, text: decodeText(data) };
    if (existingIndex >= 0) all[existingIndex] = document;
    else all.push(document);
    return existingIndex >= 0 ? existingIndex : all.length - 1;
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
    activeIndex = next;
    const document = all[activeIndex];
    const isText = document.text !== null;
    textEditor.element.hidden = !isText;
    render(binary, isText ? null : `${document.name} is a binary file (${document.data.length} bytes).`);
    textEditor.set(document.text ?? "", document.name);
    draw();
  }

  function draw() {
    const activeName = all[activeIndex]?.name;
    textEditor.mark(problems.filter((it) => it.source === activeName));
    const tab = (/** @type {Document} */ it, /** @type {number} */ index) => {
      const errorCount = problems.filter(
        (problem) => problem.source === it.name && problem.severity === "error",
      ).length;
      return el(
        "button",
        {
          type: "button",
          "data-key": `${it.kind} ${it.name}`,
          "aria-pressed": String(index === activeIndex),
          click: () => open(index),
        },
        name(it.name),
        errorCount > 0
          ? el(
              "span",
              { class: "many is-failed" },
              `${errorCount}`,
              el("span", { class: "visually-hidden" }, " problems"),
            )
          : null,
      );
    };
    render(
      tabs,
      ...all.map(tab),
      el(
        "span",
        { class: "more", "data-key": "more" },
        el("button", { type: "button", class: "link", click: openTemplate }, "Open template…"),
        el("button", { type: "button", class: "link", click: addFiles }, "Add files…"),
        el("button", { type: "button", class: "link", click: addEnvironment }, "Add environment…"),
      ),
    );
  }

  return {
    element,
    /**
     * @param {string} template name of the template document
     * @param {string} text
     * @param {Record<string, string>} files
     * @param {boolean} isNew whether the stack does not have this template yet
     */
    set(template, text, files, isNew) {
      all = [];
      problems = [];
      add("KIND_TEMPLATE", template, ENCODER.encode(text), isNew);
      for (const [name, content] of Object.entries(files))
        add("KIND_FILE", name, ENCODER.encode(content), false);
      open(0);
    },
    /** Removes all documents. The editor is read-only until new documents are set. */
    clear() {
      all = [];
      problems = [];
      textEditor.clear();
      render(tabs);
    },
    all: () => all,
    /** @param {Document[]} saved */
    restore(saved) {
      all = saved;
      problems = [];
      open(0);
    },
    template: () => all[0]?.text ?? "",
    /**
     * Returns the documents to submit: all of them if `includeUnchanged` is set, otherwise only new or edited
     * documents.
     * @param {boolean} includeUnchanged
     * @returns {Text[]}
     */
    texts(includeUnchanged) {
      const [template, ...others] = all;
      if (!template) return [];
      const first = includeUnchanged || template.isNew ? template.data : new Uint8Array();
      return [{ ...template, data: first }, ...others.filter((it) => includeUnchanged || it.isNew)].map(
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
      const index = all.findIndex((it) => it.name === source);
      if (index >= 0 && index !== activeIndex) open(index);
      textEditor.goTo(line, column);
    },
    /**
     * Prompts for a file and adds it under the name by which the template includes it.
     * @param {string} includeName
     */
    choose: (includeName) =>
      choose(false, async ([file]) => {
        if (file) add("KIND_FILE", includeName, await bytes(file), true);
        draw();
      }),
  };
}
