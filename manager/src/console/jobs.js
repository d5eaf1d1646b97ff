// The tab with the unfinished jobs of a share group, and the dialogs that cancel and retry a job.

import { data, path, poll } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { duration, moment, number, printable } from "./format.js";
import { jobSummary, reasonText } from "./job.js";
import { make, write } from "./page.js";
import { numeric, Table } from "./table.js";
import { badge, bar, button, hint, notice, select } from "./widgets.js";

/** @import { Group } from "./group.js" */
/** @import { View } from "./tabs.js" */

/**
 * @typedef {object} Job
 * @property {string} group
 * @property {string} topic
 * @property {string} id
 * @property {number} partition
 * @property {number} offset
 * @property {keyof typeof STATES} state
 * @property {number} attempts
 * @property {number | null} due_ms
 * @property {number | null} timestamp_ms
 * @property {string | null} [reason]
 * @property {string | null} key
 * @property {string | null} value
 */

/** @typedef {{key: string, blocked: number}} Backlog */

const INTERVAL_MS = 3000;
const MAX_JOBS = 200;
/** The states of a job, with the colours of their badges. */
const STATES = /** @type {const} */ ({
  waiting: "",
  blocked: "",
  scheduled: "",
  retrying: "warn",
  running: "good",
  failing: "bad",
});

/** @param {string} group @param {Job} job @param {() => void} reload */
function cancel(group, job, reload) {
  const { topic, id, partition, offset } = job;
  openDialog({
    title: `Cancel job ${id} of ${topic}?`,
    content: [
      jobSummary(job),
      warning(`The job will not be delivered to ${group} again or dead-lettered. Other groups can still read it.`),
    ],
    action: "Cancel the job",
    dismiss: "Keep the job",
    destroys: true,
    async submit() {
      const query = new URLSearchParams({ consumer: group, partition: String(partition), offset: String(offset) });
      await data(`${path`/topics/${topic}/cancel`}?${query}`, { method: "POST" });
      reload();
      return `Job ${id} was cancelled.`;
    },
  });
}

/** @param {Job} job @param {() => void} reload */
function retry(job, reload) {
  const { group, id } = job;
  openDialog({
    title: `Run job ${id} of ${group} now?`,
    content: [jobSummary(job)],
    action: "Run now",
    async submit() {
      await data(`${path`/queues/${group}/retry`}?${new URLSearchParams({ job: id })}`, { method: "POST" });
      reload();
      return `Job ${id} is due now.`;
    },
  });
}

/** @param {number | null} time */
const dueIn = (time) => (time && time > Date.now() ? `in ${duration(time - Date.now())}` : "");

/** @param {string} group @param {() => void} reload @returns {import("./table.js").Column<Job>[]} */
function columns(group, reload) {
  /** @param {Job} job */
  function state({ state, due_ms, reason }) {
    const label = make("span", { className: "badges" }, badge(state, STATES[state]), make("small", {}, dueIn(due_ms)));
    return make("div", { className: "stack" }, label, reason ? reasonText(printable(reason)) : "");
  }

  /** @param {Job} job */
  function action(job) {
    if (["running", "failing"].includes(job.state)) return "";

    const isDelayed = job.topic === group && ["scheduled", "retrying"].includes(job.state);
    const now = isDelayed ? button("Run now", () => retry(job, reload)) : "";
    const remove = button("Cancel job", () => cancel(group, job, reload), { className: "danger" });
    return make("span", { className: "badges" }, now, remove);
  }

  return [
    { title: "Job", cell: (job) => jobSummary(job), order: ({ offset }) => offset, className: "job" },
    { title: "State", cell: state, order: ({ state }) => state, className: "reason" },
    numeric("Attempts", ({ attempts }) => attempts, number, "attempts"),
    numeric("Timestamp", ({ timestamp_ms }) => timestamp_ms, (time) => moment(time ?? -1).slice(0, 19), "minor"),
    { title: "", cell: action, className: "controls" },
  ];
}

/** The keys with the most blocked jobs. @returns {Table<Backlog>} */
function backlogTable() {
  /** @type {Table<Backlog>} */
  const table = new Table("Keys with the largest backlogs", ({ key }) => key, [
    { title: "Key", cell: ({ key }) => make("code", { className: "clamped" }, printable(key)), className: "long" },
    numeric("Blocked jobs", ({ blocked }) => blocked, number),
  ]);
  table.element.classList.add("backlogs");
  table.element.hidden = true;
  return table;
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

  function refresh() {
    reload();
    onChange();
  }

  /** @type {Table<Job>} */
  const table = new Table("Jobs", (job) => `${job.partition}/${job.offset}/${job.topic}`, columns(group, refresh));
  const backlogs = backlogTable();
  const problem = notice();
  const partial = hint("");

  const reload = poll(signal, INTERVAL_MS, problem.report, async () => {
    const chosen = topic.value;
    const query = new URLSearchParams({ consumer: group, max: String(MAX_JOBS) });
    if (state.value) query.set("state", state.value);

    /** @type {{jobs: Job[], more: boolean, keys?: Backlog[]}} */
    const { jobs, more, keys = [] } = await data(`${path`/topics/${chosen}/jobs`}?${query}`, { signal });
    const rows = jobs.map((job) => ({ ...job, group, topic: chosen, id: `${job.partition}:${job.offset}` }));
    table.update(rows, more ? "" : `There are no ${query.get("state") ?? "unfinished"} jobs.`);
    write(partial, more ? "The queue has more jobs than this list shows." : "");

    backlogs.update(keys, "");
    backlogs.element.hidden = !keys.length;
  });

  table.element.classList.add("jobs");
  return { content: [problem.element, backlogs.element, bar("", topic, state), table.element, partial] };
}
