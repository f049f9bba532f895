// Lists template errors and warnings, each with a link to its source line.

import { el } from "./dom.js";
import { name, prose } from "./format.js";

/** @typedef {import("./types.js").Problem} Problem */

/**
 * Returns the message to display. The member's message for a missing parameter suggests a CLI flag, so the UI
 * substitutes its own advice.
 * @param {Problem} problem
 */
const messageOf = (problem) =>
  problem.code === "missing_parameter"
    ? "the parameter has no value: set it in its field below or in an environment, or declare a default"
    : problem.message;

/**
 * Describes a problem in one line. Only the problems of a Terraform configuration have a separate detail.
 * @param {Problem} problem
 */
export const headline = ({ field, message, rendered, arguments: values }) =>
  rendered && values.detail ? [field, message, values.detail].filter(Boolean).join(": ") : message;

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
      const position = it.line > 0 ? `${it.source}:${it.line}:${it.column}` : it.source || it.field;
      const missing = it.code === "missing_file" ? it.arguments.path : "";
      return el(
        "li",
        { class: `is-${it.severity}` },
        it.line > 0
          ? el(
              "button",
              { type: "button", class: "link", click: () => texts.goTo(it.source, it.line, it.column) },
              position,
            )
          : name(position),
        it.severity === "warning" ? " warning: " : " ",
        prose(messageOf(it)),
        it.suggestion && `: did you mean ${it.suggestion}?`,
        it.within ? el("span", { class: "hint" }, ` in ${it.within}`) : null,
        missing ? el("button", { type: "button", click: () => texts.choose(missing) }, "Choose file…") : null,
      );
    }),
  );
}
