// The tab with the unfinished and held jobs of a share group.

import { data, path, poll } from "./api.js";
import { moment, number, printable } from "./format.js";
import { jobSummary, reasonText, STATES, stateBadge } from "./job.js";
import { jobButtons } from "./job-actions.js";
import { make, write } from "./page.js";
import { numeric, Table } from "./table.js";
import { bar, finder, hint, notice, select } from "./widgets.js";

/** @import { Group } from "./group.js" */
/** @import { View } from "./tabs.js" */

/**
 * @typedef {object} Job
 * @property {string} group
 * @property {string} topic
 * @property {string} id
 * @property {number} partition
 * @property {number} offset
 * @property {import("./job.js").State} state
 * @property {number} attempts
 * @property {number | null} due_ms
 * @property {number | null} [locked_until_ms]
 * @property {number | null} timestamp_ms
 * @property {string | null} [reason]
 * @property {string | null} [blocked_by]
 * @property {boolean} [behind_transaction]
 * @property {string | null} key
 * @property {string | null} value
 */

const INTERVAL_MS = 3000;
const MAX_JOBS = 200;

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
    { title: "Job", cell: (job) => jobSummary(job), order: ({ offset }) => offset, className: "job" },
    { title: "State", cell: state, order: ({ state }) => state, className: "reason" },
    numeric("Attempts", ({ attempts }) => attempts, number, "attempts"),
    numeric("Timestamp", ({ timestamp_ms }) => timestamp_ms, (time) => moment(time ?? -1).slice(0, 19), "minor"),
    { title: "", cell: (job) => jobButtons(job, reload), className: "controls" },
  ];
}

/** @param {AbortSignal} signal @param {Group} group @param {() => void} onChange @returns {View<Group>} */
export function jobsTab(signal, { group, partitions }, onChange) {
  const topics = [...new Set(partitions.map(({ topic }) => topic))];
  if (!topics.length) return { content: [hint("The group does not read any topics yet.")] };

  /** @type {(name: string) => [string, string]} */
  const option = (name) => [name, name];
  const topic = select("topic", topics.map(option));
  const state = select("state", [["", "All states"], ...Object.keys(STATES).map(option)]);
  Object.assign(topic, { ariaLabel: "Topic", hidden: topics.length === 1, onchange: () => reload() });
  Object.assign(state, { ariaLabel: "State", onchange: () => reload() });
  // A search may read every unfinished job, so it does not start with each keystroke.
  const key = Object.assign(finder("Jobs with this key", () => {}), { onchange: () => reload() });

  function refresh() {
    reload();
    onChange();
  }

  /** @type {Table<Job>} */
  const table = new Table("Jobs", (job) => `${job.partition}/${job.offset}/${job.topic}`, columns(refresh));
  const problem = notice();
  const partial = hint("");

  const reload = poll(signal, INTERVAL_MS, problem.report, async () => {
    const chosen = topic.value;
    const query = new URLSearchParams({ consumer: group, max: String(MAX_JOBS) });
    if (state.value) query.set("state", state.value);
    if (key.value) query.set("key", key.value);

    /** @type {{jobs: Job[], more: boolean}} */
    const { jobs, more } = await data(`${path`/topics/${chosen}/jobs`}?${query}`, { signal });
    const rows = jobs.map((job) => ({ ...job, group, topic: chosen, id: `${job.partition}:${job.offset}` }));
    const none = `There are no ${query.get("state") ?? "unfinished"} jobs${query.has("key") ? " with this key" : ""}.`;
    table.update(rows, more ? "" : none);
    write(partial, more ? "The queue has more jobs than this list shows." : "");
  });

  table.element.classList.add("jobs");
  return { content: [problem.element, bar("", topic, state, key), table.element, partial] };
}
