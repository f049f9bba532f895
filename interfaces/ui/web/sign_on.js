// Single sign-on. The member redeems the provider's code, so no token reaches the browser.

import { signIn } from "./session.js";

/** Each issuer has its own redirect URI, so that a code is never sent to the wrong issuer. */
const CALLBACK_PATH = "/ui/callback/";
/** `sessionStorage` key of the login in progress. Only the tab that started a login can complete it. */
const PENDING_KEY = "sign-on";

/**
 * Navigates to the identity provider.
 * @param {string} issuer
 * @returns {Promise<string>} an error message, or an empty string on success
 */
export async function beginSignOn(issuer) {
  const body = JSON.stringify({ issuer, redirect_uri: location.origin + CALLBACK_PATH + issuer });
  const headers = { "content-type": "application/json" };
  try {
    const response = await fetch("/ui/sign-on", { method: "POST", headers, body });
    if (!response.ok) return (await response.text()).trim() || `the member returned HTTP ${response.status}`;
    const pending = await response.json();
    const returnTo = location.pathname + location.search;
    sessionStorage.setItem(PENDING_KEY, JSON.stringify({ issuer, pending, returnTo }));
    location.assign(pending.url);
    return "";
  } catch {
    return `no response from ${location.host}`;
  }
}

/**
 * Completes the login if the identity provider has redirected the browser to this page.
 * @returns {Promise<string>} an error message, or an empty string
 */
export async function finishSignOn() {
  if (!location.pathname.startsWith(CALLBACK_PATH)) return "";
  const issuer = location.pathname.slice(CALLBACK_PATH.length);
  const query = location.search.slice(1);
  const started = JSON.parse(sessionStorage.getItem(PENDING_KEY) ?? "null");
  sessionStorage.removeItem(PENDING_KEY);
  history.replaceState(null, "", started?.returnTo ?? "/ui/");
  if (started?.issuer !== issuer) return "This sign-in was not started in this tab. Sign in again.";
  return signIn({ oidc: { issuer, pending: started.pending, query } });
}
