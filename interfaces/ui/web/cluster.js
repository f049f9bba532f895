// The cluster page: health, alarms, members, engines, throughput and the audit log.

import { call, mutate } from "./api.js";
import { audit } from "./audit.js";
import { confirmDialog } from "./dialog.js";
import { el, render } from "./dom.js";
import { count, number, displayLabel, prose, time } from "./format.js";
import { poll } from "./live.js";
import { perform, errorView } from "./notice.js";
import { icon } from "./phases.js";
import { rates } from "./rates.js";
import { hasRole } from "./session.js";

/** @typedef {import("./types.js").ClusterStatus} ClusterStatus */
/** @typedef {import("./types.js").Member} Member */
/** @typedef {import("./types.js").Engine} Engine */
/** @typedef {import("./types.js").Alarm} Alarm */
/** @typedef {import("./rates.js").Activity} Activity */

const POLL_INTERVAL_MS = 2000;
/** Maximum replication lag of a healthy member, in log entries. */
const MAX_HEALTHY_LAG = 1000;
/** Read the member's local state, so that the page still works when the cluster has no leader. */
const LOCAL = { local: true };

/** @param {AbortSignal} signal */
export function clusterPage(signal) {
  const head = el("div", { class: "cluster-head" }, el("h1", { tabindex: "-1" }, "Cluster"));
  const overview = el("div", {}, el("p", { class: "hint" }, "Loading"));
  const throughput = el("section", { class: "panel", "aria-labelledby": "work" });
  const auditLog = audit(signal);
  const element = el("div", { class: "page" }, head, overview, throughput, auditLog.element);
  let index = 0;

  poll(signal, async () => {
    const [status, { members }, { engines }, activity] =
      /** @type {[ClusterStatus, {members: Member[]}, {engines: Engine[]}, Activity]} */ (
        await Promise.all([
          call("Cluster/Status", LOCAL, signal),
          call("Cluster/Members", LOCAL, signal),
          call("Cluster/Engines", LOCAL, signal),
          call("Cluster/Activity", LOCAL, signal),
        ])
      );
    render(
      overview,
      ...summary(status, members),
      alarms(status.alarms),
      el("div", { class: "beside" }, memberTable(status, members), engineTable(engines)),
    );
    render(throughput, el("h2", { id: "work" }, "Throughput"), ...rates(activity));
    index = status.last_log_index;
    return POLL_INTERVAL_MS;
  }).catch((error) => render(overview, errorView(error)));
  // The audit log needs a leader, so poll it separately to avoid blocking the rest of the page.
  poll(signal, async () => {
    await auditLog.refresh(index);
    return POLL_INTERVAL_MS;
  }).catch((error) => render(auditLog.element, errorView(error)));
  return { title: "Cluster", element };
}

/**
 * @param {string} text
 * @param {string} method
 * @param {(request_id: string) => object} request
 * @param {string} successMessage
 */
function actionButton(text, method, request, successMessage) {
  const click = () => perform(() => mutate(method, request), successMessage);
  return el("button", { type: "button", "data-key": text, click }, text);
}

/**
 * @param {ClusterStatus} status
 * @param {Member[]} members
 */
function summary(status, members) {
  const unreachable = members.filter((it) => !it.reachable).length;
  const isHealthy = status.healthy && unreachable === 0 && status.alarms.length === 0 && !status.paused;
  const problems = [
    unreachable > 0 ? `${count(unreachable, "member")} unreachable` : "",
    status.alarms.length > 0 ? count(status.alarms.length, "alarm") : "",
    status.healthy ? "" : "this member is still catching up",
  ].filter(Boolean);
  // A leader may not have noticed yet that it has lost its quorum.
  const voters = members.filter((it) => it.reachable && it.role !== "learner").length;
  const hasLeader = status.leader !== 0 && 2 * voters > status.voters;
  const headline = hasLeader
    ? problems.join(", ") || (status.paused ? "Paused" : "Healthy")
    : "No leader: changes are unavailable until a majority of voters elects a leader";
  const pause = () =>
    confirmDialog({
      title: "Pause the cluster?",
      body: [
        el(
          "p",
          {},
          "No resources will be created, updated or deleted in any stack until the cluster is resumed. Running actions will finish.",
        ),
      ],
      verb: "Pause cluster",
      isDestructive: true,
      act: async () => void (await mutate("Cluster/Pause", (request_id) => ({ request_id }))),
    });
  return [
    el(
      "div",
      { class: "title" },
      el("p", { class: "big" }, icon(isHealthy ? "settled" : hasLeader ? "on_hold" : "failed"), headline),
      hasRole("admin")
        ? el(
            "div",
            { class: "buttons" },
            status.paused ? null : el("button", { type: "button", click: pause }, "Pause…"),
          )
        : null,
    ),
    status.paused
      ? el(
          "div",
          { class: "callout" },
          "The cluster is paused. No resources are being created, updated or deleted. ",
          hasRole("admin")
            ? actionButton("Resume", "Cluster/Resume", (request_id) => ({ request_id }), "Cluster resumed.")
            : null,
        )
      : null,
    el(
      "p",
      { class: "hint" },
      [
        count(status.stacks, "stack"),
        count(status.resources, "resource"),
        `${number(status.in_flight)} in flight`,
        `version ${status.version}`,
        `feature level ${status.feature_level}`,
        `served by member ${status.answered_by}`,
      ].join(" · "),
    ),
  ];
}

/** @param {Alarm[]} all */
function alarms(all) {
  if (all.length === 0) return null;
  const clear = (/** @type {Alarm} */ it) =>
    actionButton(
      "Clear",
      "Cluster/ClearAlarm",
      () => ({ name: it.name, member: it.member }),
      "Alarm cleared. It will be raised again if the condition persists.",
    );
  return el(
    "ul",
    { class: "alarms", "aria-label": "Alarms" },
    ...all.map((it) =>
      el(
        "li",
        { "data-key": `${it.member} ${it.name}` },
        icon("failed"),
        el(
          "div",
          {},
          el("strong", {}, displayLabel(it.name)),
          ` on member ${it.member}, since `,
          time(it.since_ms),
          el("p", {}, prose(it.text)),
        ),
        hasRole("admin") ? clear(it) : null,
      ),
    ),
  );
}

/**
 * @param {string} title
 * @param {string[]} headers
 * @param {HTMLElement[]} rows
 */
function table(title, headers, rows) {
  const head = el("thead", {}, el("tr", {}, ...headers.map((it) => el("th", { scope: "col" }, it))));
  return el(
    "section",
    { class: "panel" },
    el("h2", {}, title),
    el(
      "div",
      { class: "scrolls", tabindex: "0", role: "region", "aria-label": title },
      el("table", {}, head, el("tbody", {}, ...rows)),
    ),
  );
}

/**
 * @param {ClusterStatus} status
 * @param {Member[]} members
 */
function memberTable(status, members) {
  const newest = Math.max(...members.map((it) => it.last_log_index));
  const row = (/** @type {Member} */ it) => {
    const lag = newest - it.applied_index;
    const release = status.releases.find((release) => release.id === it.id);
    return el(
      "tr",
      { "data-key": it.id },
      el(
        "th",
        { scope: "row" },
        icon(!it.reachable ? "failed" : lag > MAX_HEALTHY_LAG ? "on_hold" : "settled"),
        ` ${it.id}`,
      ),
      el("td", {}, el("code", {}, it.address)),
      el("td", {}, it.becomes_voter ? "learner (promotion pending)" : it.role),
      el("td", {}, !it.reachable ? "unreachable" : lag === 0 ? "none" : count(lag, "entry", "entries")),
      el(
        "td",
        {},
        release?.version || "unknown",
        release?.holds_back ? " (blocks the feature level upgrade)" : "",
        release?.differs_at ? " (state has diverged)" : "",
      ),
    );
  };
  return table("Members", ["Member", "Address", "Role", "Lag", "Version"], members.map(row));
}

/** @param {Engine[]} engines */
function engineTable(engines) {
  const row = (/** @type {Engine} */ it) => {
    const member = () => ({ member: it.member_id });
    // Only a leader expires leases, so without a quorum the lease of a dead engine still reads "live".
    const lease = it.unreachable ? "unreachable" : it.lease;
    const isDraining = lease === "draining";
    const meter = el(
      "span",
      { class: "bar", "aria-hidden": "true" },
      it.in_flight > 0
        ? el("span", { class: "is-in_flight", style: { "flex-grow": String(it.in_flight) } })
        : null,
      el("span", {
        class: "is-free",
        style: { "flex-grow": String(Math.max(0, it.capacity - it.in_flight)) },
      }),
    );
    return el(
      "tr",
      { "data-key": `${it.member_id}.${it.incarnation}` },
      el(
        "th",
        { scope: "row" },
        icon(lease === "live" ? "settled" : isDraining ? "paused" : "failed"),
        ` ${it.member_id}`,
      ),
      el("td", {}, lease),
      it.unreachable
        ? el("td", { class: "absent" }, "unknown")
        : el("td", {}, meter, ` ${number(it.in_flight)} of ${number(it.capacity)}`),
      el(
        "td",
        {},
        el("code", { class: "short", title: it.host_id }, it.host_id),
        it.labels.length > 0 ? ` ${it.labels.join(" ")}` : "",
      ),
      hasRole("admin")
        ? el(
            "td",
            {},
            isDraining
              ? actionButton(
                  "Undrain",
                  "Cluster/Undrain",
                  member,
                  "The engine accepts new assignments again.",
                )
              : actionButton(
                  "Drain",
                  "Cluster/Drain",
                  member,
                  "Draining the engine. Running actions will finish.",
                ),
          )
        : null,
    );
  };
  return table(
    "Engines",
    ["Member", "Lease", "In flight", "Host", ...(hasRole("admin") ? ["Actions"] : [])],
    engines.map(row),
  );
}
