// What is wrong with a template, each with the way to its line.

import { el } from "./dom.js";
import { name } from "./words.js";

/** @typedef {import("./types.js").Problem} Problem */

const MISSING = /^the file "(.+)" was not supplied$/;
/** How the command line gives a parameter. */
const FLAG = /with -p \S+=VALUE/;

/**
 * @param {Problem[]} problems
 * @param {{goTo: (source: string, line: number, column: number) => void, choose: (name: string) => void}} texts
 */
export function problemList(problems, texts) {
  if (problems.length === 0) return el("p", { class: "hint is-fine" }, "No problems.");
  return el(
    "ul",
    { class: "problems" },
    ...problems.map((it) => {
      const place = it.line > 0 ? `${it.source}:${it.line}:${it.column}` : it.source || it.field;
      const [, missing] = MISSING.exec(it.message) ?? [];
      return el(
        "li",
        { class: `is-${it.severity}` },
        it.line > 0
          ? el(
              "button",
              { type: "button", class: "link", click: () => texts.goTo(it.source, it.line, it.column) },
              place,
            )
          : name(place),
        ` ${it.severity === "warning" ? "warning: " : ""}${it.message.replace(FLAG, "in its field below")}${it.suggestion ? `: did you mean ${it.suggestion}?` : ""}`,
        it.within ? el("span", { class: "hint" }, ` in ${it.within}`) : null,
        missing ? el("button", { type: "button", click: () => texts.choose(missing) }, "Choose it…") : null,
      );
    }),
  );
}
