// The current user's identity, permissions and session.

import { call, SESSION_KEY, sessionHeaders } from "./api.js";

/** @typedef {import("./types.js").WhoAmI} WhoAmI */

const ROLES = ["viewer", "planner", "operator", "admin"];

/** @type {WhoAmI | null} */
let currentUser = null;

export async function loadIdentity() {
  currentUser = /** @type {WhoAmI} */ (await call("Access/WhoAmI", {}));
  return currentUser;
}

/**
 * Returns whether the user has `role` in `namespace`. Without a namespace, the role must be cluster-wide.
 * @param {"viewer"|"planner"|"operator"|"admin"} role
 * @param {string} [namespace]
 */
export function hasRole(role, namespace) {
  const grants = currentUser?.grants ?? [];
  const isSufficient = (/** @type {string} */ granted) => ROLES.indexOf(granted) >= ROLES.indexOf(role);
  return grants.some((grant) => {
    const isClusterWide = grant.namespace === undefined || grant.namespace === null;
    return isSufficient(grant.role) && (isClusterWide || grant.namespace === namespace);
  });
}

/** Returns the namespaces in which the user has a role, or `null` if the user has cluster-wide access. */
export function ownNamespaces() {
  if (hasRole("viewer")) return null;
  return [...new Set((currentUser?.grants ?? []).map((grant) => grant.namespace ?? ""))];
}

/** Returns whether the browser has a session to sign out of. */
export const isSignedIn = () => localStorage.getItem(SESSION_KEY) !== null;

/** @param {WhoAmI} who */
export const authMethod = ({ known_by }) =>
  known_by === "nothing" ? "none" : known_by === "visitor" ? "external service" : known_by;

/** Returns the user's name, as reviews and the audit log record it. */
export const userName = () => currentUser?.display_name ?? "";

/**
 * Returns whether the user may request `operation` for `stack`, given the user's role and the stack's language.
 * @param {import("./types.js").Stack | null} stack
 * @param {"apply_template"|"delete"|"rollback"} operation
 */
export const mayRequest = (stack, operation) =>
  stack !== null && stack.operations.includes(operation) && hasRole("operator", stack.namespace);

/** Returns the author to send with a change. The member itself names a caller that presents a credential. */
export const author = () => (currentUser?.known_by === "user" || currentUser?.member ? userName() : "");

/**
 * Exchanges a sign-in code, a token or an identity provider's response for a browser session.
 * @param {{code: string} | {token: string} | {oidc: object}} credentials
 * @returns {Promise<string>} an error message, or an empty string on success
 */
export async function signIn(credentials) {
  const body = JSON.stringify(credentials);
  const headers = { "content-type": "application/json" };
  try {
    const response = await fetch("/ui/session", { method: "POST", headers, body });
    if (response.ok) localStorage.setItem(SESSION_KEY, (await response.json()).key);
    return response.ok ? "" : (await response.text()).trim() || `the member returned HTTP ${response.status}`;
  } catch {
    return `no response from ${location.host}`;
  }
}

export async function signOut() {
  await fetch("/ui/session", { method: "DELETE", headers: sessionHeaders() });
  localStorage.removeItem(SESSION_KEY);
}
