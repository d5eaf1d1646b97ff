// The tab with the unfinished and held jobs of a share group.

import { moment, number, printable } from "./format.js";
import { jobSummary, reasonText, STATES, stateBadge } from "./job.js";
import { jobButtons } from "./job-actions.js";
import { jobList } from "./job-list.js";
import { unfinishedJobs } from "./job-pages.js";
import { make } from "./page.js";
import { chooser, hint } from "./widgets.js";

/** @import { Group } from "./group.js" */
/** @import { View } from "./tabs.js" */

/**
 * @typedef {object} Listed
 * @property {number | null} attempts
 * @property {number | null} due_ms
 * @property {number | null} [locked_until_ms]
 * @property {number} timestamp_ms Of a failed job, when its dead letter was written.
 * @property {string | null} [reason]
 * @property {string | null} [message]
 * @property {string | null} [blocked_by]
 * @property {boolean} [behind_transaction]
 */

/** @typedef {import("./job-actions.js").Job & Listed} Job */

/** @param {Job} job */
function state(job) {
  const { blocked_by, behind_transaction, reason } = job;
  const notes = [blocked_by && `behind job ${blocked_by}`, behind_transaction && "behind an open transaction"];
  const below = notes.flatMap((note) => (note ? [make("small", {}, note)] : []));
  return make("div", { className: "stack" }, stateBadge(job), ...below, reason ? reasonText(printable(reason)) : "");
}

/** @param {() => void} reload @returns {import("./table.js").Column<Job>[]} */
function columns(reload) {
  return [
    { title: "Job", cell: (job) => jobSummary(job), className: "job" },
    { title: "State", cell: state, className: "reason" },
    { title: "Attempts", cell: ({ attempts }) => number(attempts), className: "number attempts" },
    { title: "Timestamp", cell: ({ timestamp_ms }) => moment(timestamp_ms).slice(0, 19), className: "number minor" },
    { title: "", cell: (job) => jobButtons(job, reload), className: "controls" },
  ];
}

/** @param {AbortSignal} signal @param {Group} group @param {() => void} onChange @returns {View<Group>} */
export function jobsTab(signal, { group, partitions }, onChange) {
  const topics = [...new Set(partitions.map(({ topic }) => topic))];
  if (!topics.length) return { content: [hint("The group reads no topic that you may see.")] };

  /** @type {(name: string) => [string, string]} */
  const option = (name) => [name, name];
  const topic = Object.assign(chooser("topic", "Topic", topics.map(option)), { hidden: topics.length === 1 });
  const state = chooser("state", "State", [["", "All states"], ...Object.keys(STATES).map(option)]);
  const order = chooser("order", "Order", [
    ["id", "By id"],
    ["due", "Next due first"],
    ["newest", "Newest first"],
  ]);

  const content = jobList(signal, {
    label: "Jobs",
    columns,
    order,
    filters: [topic, state],
    find: async () => ({ sources: [unfinishedJobs(group, topic.value, state.value ? { state: state.value } : {})] }),
    none: () => `There are no ${state.value || "unfinished"} jobs`,
    queue: topics.includes(group) ? group : undefined,
    onChange,
  });
  return { content };
}
