// The cluster: what is wrong, who is in it, what each carries, and who asked for what.

import { call, change } from "./api.js";
import { audit } from "./audit.js";
import { ask } from "./dialog.js";
import { el, put } from "./dom.js";
import { repeat } from "./live.js";
import { perform, refusal } from "./notice.js";
import { sign } from "./phases.js";
import { rates } from "./rates.js";
import { may } from "./session.js";
import { count, number, plain, time } from "./words.js";

/** @typedef {import("./types.js").ClusterStatus} ClusterStatus */
/** @typedef {import("./types.js").Member} Member */
/** @typedef {import("./types.js").Engine} Engine */
/** @typedef {import("./types.js").Alarm} Alarm */
/** @typedef {import("./rates.js").Activity} Activity */

const PAUSE_MS = 2000;
/** Entries that a member may be behind while it works as it should. */
const LAG = 1000;
/** The member tells what it knows itself: this page is needed most when there is no leader to ask. */
const LOCAL = { local: true };

/** @param {AbortSignal} signal */
export function clusterPage(signal) {
  const head = el("div", { class: "cluster-head" }, el("h1", { tabindex: "-1" }, "Cluster"));
  const now = el("div", {}, el("p", { class: "hint" }, "Loading"));
  const work = el("section", { class: "panel", "aria-labelledby": "work" });
  const asked = audit(signal);
  const element = el("div", { class: "page" }, head, now, work, asked.element);
  let index = 0;

  repeat(signal, async () => {
    const [status, { members }, { engines }, activity] =
      /** @type {[ClusterStatus, {members: Member[]}, {engines: Engine[]}, Activity]} */ (
        await Promise.all([
          call("Cluster/Status", LOCAL, signal),
          call("Cluster/Members", LOCAL, signal),
          call("Cluster/Engines", LOCAL, signal),
          call("Cluster/Activity", LOCAL, signal),
        ])
      );
    put(
      now,
      ...summary(status, members),
      alarms(status.alarms),
      el("div", { class: "beside" }, memberTable(status, members), engineTable(engines)),
    );
    put(work, el("h2", { id: "work" }, "Work"), ...rates(activity));
    index = status.last_log_index;
    return PAUSE_MS;
  }).catch((error) => put(now, refusal(error)));
  // This needs a leader, and must not hold up the rest.
  repeat(signal, async () => {
    await asked.refresh(index);
    return PAUSE_MS;
  }).catch((error) => put(asked.element, refusal(error)));
  return { title: "Cluster", element };
}

/**
 * @param {string} text
 * @param {string} method
 * @param {(request_id: string) => object} request
 * @param {string} done
 */
function doing(text, method, request, done) {
  const click = () => perform(() => change(method, request), done);
  return el("button", { type: "button", "data-key": text, click }, text);
}

/**
 * @param {ClusterStatus} status
 * @param {Member[]} members
 */
function summary(status, members) {
  const away = members.filter((it) => !it.reachable).length;
  const isWell = status.healthy && away === 0 && status.alarms.length === 0 && !status.paused;
  const troubles = [
    away > 0 ? `${count(away, "member")} can't be reached` : "",
    status.alarms.length > 0 ? count(status.alarms.length, "alarm") : "",
    status.healthy ? "" : "this member has not caught up yet",
  ].filter(Boolean);
  // A leader that has lost its quorum may not know yet.
  const voters = members.filter((it) => it.reachable && it.role !== "learner").length;
  const isLed = status.leader !== 0 && 2 * voters > status.voters;
  const words = isLed
    ? troubles.join(", ") || (status.paused ? "Paused" : "All is well")
    : "No leader is known: nothing can be changed until more than half of the voters have chosen one";
  const pause = () =>
    ask({
      title: "Pause the whole cluster?",
      body: [
        el(
          "p",
          {},
          "Nothing is made, changed or deleted any more, in no stack, until somebody resumes it. What runs comes to its end.",
        ),
      ],
      verb: "Pause the cluster",
      isGrave: true,
      act: async () => void (await change("Cluster/Pause", (request_id) => ({ request_id }))),
    });
  return [
    el(
      "div",
      { class: "title" },
      el("p", { class: "big" }, sign(isWell ? "settled" : isLed ? "on_hold" : "failed"), words),
      may("admin")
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
          { class: "whole" },
          "The cluster is paused: nothing is made, changed or deleted, in no stack. ",
          may("admin")
            ? doing("Resume", "Cluster/Resume", (request_id) => ({ request_id }), "The cluster goes on.")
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
        `release ${status.version}`,
        `feature level ${status.feature_level}`,
        `answered by member ${status.answered_by}`,
      ].join(" · "),
    ),
  ];
}

/** @param {Alarm[]} all */
function alarms(all) {
  if (all.length === 0) return null;
  const clear = (/** @type {Alarm} */ it) =>
    doing(
      "Seen",
      "Cluster/ClearAlarm",
      () => ({ name: it.name, member: it.member }),
      "If it still stands, it comes back.",
    );
  return el(
    "ul",
    { class: "alarms", "aria-label": "Alarms" },
    ...all.map((it) =>
      el(
        "li",
        { "data-key": `${it.member} ${it.name}` },
        sign("failed"),
        el(
          "div",
          {},
          el("strong", {}, plain(it.name)),
          ` on member ${it.member}, since `,
          time(it.since_ms),
          el("p", {}, it.text),
        ),
        may("admin") ? clear(it) : null,
      ),
    ),
  );
}

/**
 * @param {string} title
 * @param {string[]} heads
 * @param {HTMLElement[]} rows
 */
function table(title, heads, rows) {
  const head = el("thead", {}, el("tr", {}, ...heads.map((it) => el("th", { scope: "col" }, it))));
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
        sign(!it.reachable ? "failed" : lag > LAG ? "on_hold" : "settled"),
        ` ${it.id}`,
      ),
      el("td", {}, el("code", {}, it.address)),
      el("td", {}, it.becomes_voter ? "learner, becomes a voter" : it.role),
      el("td", {}, !it.reachable ? "can't be reached" : lag === 0 ? "none" : count(lag, "entry", "entries")),
      el(
        "td",
        {},
        release?.version || "not known",
        release?.holds_back ? " (holds back the feature level)" : "",
        release?.differs_at ? " (its state differs)" : "",
      ),
    );
  };
  return table("Members", ["Member", "Address", "Role", "Lag", "Release"], members.map(row));
}

/** @param {Engine[]} engines */
function engineTable(engines) {
  const row = (/** @type {Engine} */ it) => {
    const member = () => ({ member: it.member_id });
    const isDraining = it.lease === "draining";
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
        sign(it.lease === "live" ? "settled" : isDraining ? "paused" : "failed"),
        ` ${it.member_id}`,
      ),
      el("td", {}, it.lease),
      el("td", {}, meter, ` ${number(it.in_flight)} of ${number(it.capacity)}`),
      el(
        "td",
        {},
        el("code", { class: "short", title: it.host_id }, it.host_id),
        it.labels.length > 0 ? ` ${it.labels.join(" ")}` : "",
      ),
      may("admin")
        ? el(
            "td",
            {},
            isDraining
              ? doing("Undrain", "Cluster/Undrain", member, "It takes work again.")
              : doing("Drain", "Cluster/Drain", member, "It gets nothing new; what runs comes to its end."),
          )
        : null,
    );
  };
  return table(
    "Engines",
    ["Member", "Lease", "Busy", "Host", ...(may("admin") ? ["New work"] : [])],
    engines.map(row),
  );
}
