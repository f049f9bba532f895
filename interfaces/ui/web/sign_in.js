// The way in for somebody whom the member does not know yet.

import { el, put } from "./dom.js";
import { signIn } from "./session.js";

/**
 * @param {string} why
 * @param {() => void} done
 */
export function signInPage(why, done) {
  const problem = el("p", { class: "problem", role: "alert" }, why);
  const token = el("input", {
    id: "token",
    type: "password",
    autocomplete: "off",
    spellcheck: "false",
    placeholder: "anneal_ID_SECRET",
    required: true,
  });
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    const refused = await signIn({ token: token.value.trim() });
    if (!refused) return done();
    put(problem, refused);
    token.select();
  };
  return el(
    "section",
    { class: "sign-in" },
    el("h1", { tabindex: "-1" }, "Sign in"),
    problem,
    el("h2", {}, "From a shell"),
    el(
      "p",
      {},
      "Where your commands reach this cluster, this prints an address that signs this browser in as you:",
    ),
    el("pre", {}, "anneal ui"),
    el("h2", {}, "With a token"),
    el(
      "form",
      { submit },
      el("label", { for: "token" }, "Access token"),
      el("div", { class: "together" }, token, el("button", { class: "main" }, "Sign in")),
      el(
        "p",
        { class: "hint" },
        "An administrator makes one with ",
        el("code", {}, "anneal token create"),
        ".",
      ),
    ),
  );
}
