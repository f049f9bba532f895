// The sign-in page.

import { call } from "./api.js";
import { el, render } from "./dom.js";
import { signIn } from "./session.js";
import { beginSignOn } from "./sign_on.js";

/**
 * Adds a button for each identity provider below the error message.
 * @param {HTMLElement} problem
 */
async function offerSignOn(problem) {
  // The other ways to sign in remain available if this call fails.
  const { issuers } = await call("SignOn/Issuers", {}).catch(() => ({ issuers: [] }));
  const buttons = issuers.map((/** @type {{name: string}} */ { name }) => {
    const click = async () => render(problem, await beginSignOn(name));
    return el("p", {}, el("button", { class: "main", click }, `Sign in with ${name}`));
  });
  if (buttons.length > 0) problem.after(el("h2", {}, "With single sign-on"), ...buttons);
}

/**
 * @param {string} message
 * @param {() => void} onSignedIn
 */
export function signInPage(message, onSignedIn) {
  const problem = el("p", { class: "problem", role: "alert" }, message);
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
    const error = await signIn({ token: token.value.trim() });
    if (!error) return onSignedIn();
    render(problem, error);
    token.select();
  };
  offerSignOn(problem);
  return el(
    "section",
    { class: "sign-in" },
    el("h1", { tabindex: "-1" }, "Sign in"),
    problem,
    el("h2", {}, "With the CLI"),
    el("p", {}, "Run this command in a shell with access to the cluster to get a sign-in link:"),
    el("pre", {}, "anneal ui"),
    el("h2", {}, "With a token"),
    el(
      "form",
      { submit },
      el("label", { for: "token" }, "Access token"),
      el("div", { class: "input-group" }, token, el("button", { class: "main" }, "Sign in")),
      el(
        "p",
        { class: "hint" },
        "An administrator can create a token with ",
        el("code", {}, "anneal token create"),
        ".",
      ),
    ),
  );
}
