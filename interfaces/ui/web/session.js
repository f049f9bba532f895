// Who looks at the pages, and what they may do.

import { call, KEY, shown } from "./api.js";

/** @typedef {import("./types.js").WhoAmI} WhoAmI */

const ROLES = ["viewer", "operator", "admin"];

/** @type {WhoAmI | null} */
let me = null;

export async function learn() {
  me = /** @type {WhoAmI} */ (await call("Access/WhoAmI", {}));
  return me;
}

/**
 * Whether somebody has a role in a namespace; without one, in all of them and the cluster itself.
 * @param {"viewer"|"operator"|"admin"} role
 * @param {string} [namespace]
 */
export function may(role, namespace) {
  const grants = me?.grants ?? [];
  const isEnough = (/** @type {string} */ has) => ROLES.indexOf(has) >= ROLES.indexOf(role);
  return grants.some((grant) => {
    const isEverywhere = grant.namespace === undefined || grant.namespace === null;
    return isEnough(grant.role) && (isEverywhere || grant.namespace === namespace);
  });
}

/** Namespaces that somebody has a role in, if it is not all of them. */
export function ownNamespaces() {
  if (may("viewer")) return null;
  return [...new Set((me?.grants ?? []).map((grant) => grant.namespace ?? ""))];
}

/** Whether there is a session that can be ended. */
export const isSignedIn = () => localStorage.getItem(KEY) !== null;

/** @param {WhoAmI} who */
export function inWords(who) {
  if (who.known_by === "nothing") return "anybody";
  if (who.known_by === "user") return who.name ? `user ${who.name}` : "a user of this machine";
  return who.name || who.id || who.known_by;
}

/** Who asks, as it is kept with a change; the member adds the certificate or token by which it knows them. */
export const author = () => (me?.known_by === "user" ? `user ${me.name}, in a browser` : "in a browser");

/**
 * Shows a code or a token once; the browser has a session from then on.
 * @param {{code: string} | {token: string}} shown
 * @returns {Promise<string>} why not; empty if it was enough
 */
export async function signIn(shown) {
  const body = JSON.stringify(shown);
  const headers = { "content-type": "application/json" };
  try {
    const answer = await fetch("/ui/session", { method: "POST", headers, body });
    if (answer.ok) localStorage.setItem(KEY, (await answer.json()).key);
    return answer.ok ? "" : (await answer.text()).trim() || `the member answered with ${answer.status}`;
  } catch {
    return `no answer from ${location.host}`;
  }
}

export async function signOut() {
  await fetch("/ui/session", { method: "DELETE", headers: shown() });
  localStorage.removeItem(KEY);
}
