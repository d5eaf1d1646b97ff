// The failed jobs that are held or await a redrive: those of all queues on a page, and those of one queue in its tab.

import { href } from "./address.js";
import { data, isTransient, path, poll } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { moment, number, printable, sentence } from "./format.js";
import { jobSummary, reasonText } from "./job.js";
import { jobButtons } from "./job-actions.js";
import { make, write } from "./page.js";
import { redriveOne } from "./redrive.js";
import { numeric, Table } from "./table.js";
import { badge, button, card, heading, hint, notice } from "./widgets.js";

/** @import { Listed } from "./consumers.js" */
/** @import { Group } from "./group.js" */
/** @import { View } from "./tabs.js" */

/**
 * A share group and one of its topics. The list is read again when `awaiting` or `held` changes.
 * @typedef {{group: string, topic: string, awaiting: number | null | undefined, held: number}} Queue
 */

/**
 * @typedef {object} FailedJob
 * @property {string} group
 * @property {string} topic
 * @property {string} id
 * @property {string} dead_letter_topic
 * @property {number} partition Of the dead letter.
 * @property {number} offset
 * @property {number} timestamp_ms
 * @property {number} job_partition
 * @property {number} job_offset
 * @property {number | null} attempts
 * @property {string | null} reason
 * @property {string | null} message
 * @property {"ready" | "uncertain" | "missing"} status
 * @property {string | null} key
 * @property {string | null} value
 */

/** @typedef {import("./jobs.js").Job & {status: "held"}} HeldJob */
/** @typedef {FailedJob | HeldJob} Row */

const INTERVAL_MS = 3000;
/** An unchanged count can hide that one job was redriven and another has failed. */
const STALE_MS = 30_000;
const MAX_QUEUES = 20;
/** The jobs of each queue at first, and after "Show more". */
const FEW = 100;
const MANY = 1000;
/** The values of the header `__dlq.errors.message`, which are part of Kafka's format for dead letters. */
const CAUSES = new Map([
  ["Offset delivery count exceeded the threshold.", "Ran out of attempts"],
  ["Offset rejected by client.", "Rejected without a reason"],
]);

/** Why a job has failed. @param {{reason?: string | null, message?: string | null}} letter */
export function reasonOf({ reason, message }) {
  if (reason) return printable(reason);
  return CAUSES.get(message ?? "") ?? printable(message ?? "Unknown");
}

/** @param {Queue} queue @param {number} most @param {AbortSignal} signal */
async function heldJobs({ group, topic, held }, most, signal) {
  if (!held) return { jobs: [], hasMore: false };

  const query = new URLSearchParams({ consumer: group, state: "held", max: String(most) });
  /** @type {{jobs: HeldJob[], more: boolean}} */
  const { jobs, more } = await data(`${path`/topics/${topic}/jobs`}?${query}`, { signal });
  return { jobs: jobs.map((job) => /** @type {Row} */ ({ ...job, group, topic, status: "held" })), hasMore: more };
}

/** @param {Queue} queue @param {number} most @param {AbortSignal} signal */
async function deadLetters({ group, topic, awaiting }, most, signal) {
  if (awaiting === 0) return { jobs: [], hasMore: false };

  const query = new URLSearchParams({ consumer: group, max: String(most) });
  const target = `${path`/topics/${topic}/dead-letters`}?${query}`;
  const { dead_letter_topic, dead_letters, next } = await data(target, { signal });

  /** @type {Row[]} */
  const jobs = dead_letters.map((/** @type {FailedJob} */ letter) => {
    const id = `${letter.job_partition}:${letter.job_offset}`;
    return { ...letter, id, group, topic, dead_letter_topic };
  });
  return { jobs, hasMore: next !== null };
}

/** @param {Row} job */
const summary = (job) => jobSummary(job, job.status === "missing" ? "The job was deleted" : undefined);

/** @param {FailedJob} job @param {() => void} reload */
function discard(job, reload) {
  const { group, topic, partition, offset } = job;
  openDialog({
    title: `Discard job ${job.id} of ${group}?`,
    content: [summary(job), warning("The job will no longer count as failed, and no redrive will send the job again.")],
    action: "Discard the job",
    dismiss: "Keep the job",
    destroys: true,
    async submit() {
      const query = new URLSearchParams({ consumer: group, partition: String(partition), offset: String(offset) });
      await data(`${path`/topics/${topic}/discard`}?${query}`, { method: "POST" });
      reload();
      return "Discarded 1 failed job.";
    },
  });
}

/** @param {boolean} namesGroup @param {() => void} reload @returns {import("./table.js").Column<Row>[]} */
function columns(namesGroup, reload) {
  /** @param {Row} job */
  function queue({ group, topic }) {
    const target = namesGroup ? href(group === topic ? "queues" : "groups", group, "failed") : href("topics", topic);
    return make("a", { href: target, className: "name clamped" }, printable(namesGroup ? group : topic));
  }

  /** @param {Row} job */
  function action(job) {
    if (job.status === "held") return jobButtons(job, reload);

    const again = job.status === "missing" ? "" : button("Redrive", () => redriveOne(job, reload));
    const remove = button("Discard", () => discard(job, reload), { className: "danger" });
    return make("span", { className: "badges" }, again, remove);
  }

  /** @param {Row} job */
  function reason(job) {
    const text = reasonText(reasonOf(job));
    if (job.status !== "held") return text;
    return make("div", { className: "stack" }, make("span", { className: "badges" }, badge("held", "bad")), text);
  }

  /** The time at which a held job has failed is not stored. @param {Row} job */
  const failedAt = (job) => (job.status === "held" ? -1 : job.timestamp_ms);

  return [
    {
      title: namesGroup ? "Queue" : "Topic",
      cell: queue,
      order: ({ group, topic }) => (namesGroup ? group : topic),
      className: namesGroup ? "queue" : "queue minor",
    },
    { title: "Job", cell: summary, className: "job" },
    { title: "Reason", cell: reason, order: reasonOf, className: "reason" },
    numeric("Attempts", ({ attempts }) => attempts, number, "attempts"),
    numeric("Failed at", failedAt, (time) => moment(time).slice(0, 19), "minor"),
    { title: "", cell: action, className: "controls" },
  ];
}

/**
 * @param {AbortSignal} signal
 * @param {boolean} namesGroup
 * @param {() => Promise<Queue[]>} findQueues Those that may have failed jobs.
 * @param {() => void} [onChange]
 */
function failedList(signal, namesGroup, findQueues, onChange) {
  let most = FEW;
  let shown = { state: "", at: 0 };

  /** @param {Row} job */
  const rowKey = (job) =>
    `${job.partition}/${job.offset}/${job.status}/${job.status === "held" ? job.group : job.dead_letter_topic}`;
  /** @type {Table<Row>} */
  const table = new Table("Failed jobs", (job) => `${rowKey(job)}/${job.topic}`, columns(namesGroup, refresh));
  const problem = notice();
  const unreadable = notice();
  const partial = hint("");
  const more = button("Show more", showMore, { className: "more", hidden: true });

  function refresh() {
    shown = { state: "", at: 0 };
    reload();
    onChange?.();
  }

  function showMore() {
    most = MANY;
    refresh();
  }

  const reload = poll(signal, INTERVAL_MS, problem.report, async () => {
    const queues = await findQueues();
    const state = JSON.stringify([queues, most]);
    if (state === shown.state && Date.now() < shown.at + STALE_MS) return;

    const listed = queues.slice(0, MAX_QUEUES);
    const requests = [heldJobs, deadLetters].flatMap((list) => listed.map((it) => list(it, most, signal)));
    const results = await Promise.allSettled(requests);
    signal.throwIfAborted();
    const lists = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
    const errors = results.flatMap((result) => (result.status === "rejected" ? [result.reason] : []));
    // Each denial is a line in the audit log, so it is not repeated until a count changes.
    shown = { state: errors.some(isTransient) ? "" : state, at: errors.length ? Infinity : Date.now() };

    const jobs = lists.flatMap((list) => list.jobs);
    table.update(jobs, errors.length ? "" : "No failed jobs await a redrive.");
    unreadable.report(errors.length ? `some failed jobs cannot be listed. ${sentence(errors[0])}` : "");

    const hasMore = lists.some((list) => list.hasMore);
    more.hidden = !hasMore || most === MANY;
    const limits = [
      queues.length > MAX_QUEUES ? `Only the ${MAX_QUEUES} queues with the most failed jobs are listed.` : "",
      hasMore ? `At most ${number(most)} jobs of a topic are listed. flotilla group redrive --dry-run lists more.` : "",
    ];
    write(partial, limits.join(" ").trim());
  });

  table.element.classList.add("jobs");
  return [problem.element, unreadable.element, table.element, partial, more];
}

/** @param {AbortSignal} signal */
export function failedPage(signal) {
  /** @param {Listed} group */
  const failedIn = ({ awaiting_redrive, jobs }) => (awaiting_redrive ?? 0) + (jobs?.held ?? 0);

  async function findQueues() {
    /** @type {{groups: Listed[]}} */
    const { groups } = await data("/groups", { signal });
    return groups
      .filter((it) => it.group_type === "share" && (it.awaiting_redrive !== 0 || it.jobs?.held))
      .sort((one, other) => failedIn(other) - failedIn(one))
      .flatMap(({ group, topics, awaiting_redrive, jobs }) =>
        Object.keys(topics).map((topic) => ({ group, topic, awaiting: awaiting_redrive, held: jobs?.held ?? 0 })),
      );
  }

  return [heading("Failed jobs"), card(make("div", { className: "panel" }, ...failedList(signal, true, findQueues)))];
}

/** @param {AbortSignal} signal @param {Group} group @param {() => void} reload @returns {View<Group>} */
export function failedTab(signal, group, reload) {
  let latest = group;

  async function findQueues() {
    const { group, partitions, jobs } = latest;
    const counts = new Map(Object.entries(latest.awaiting_redrive_by_topic ?? {}));
    return [...new Set([...counts.keys(), ...partitions.map(({ topic }) => topic)])]
      .map((topic) => ({ group, topic, awaiting: counts.has(topic) ? counts.get(topic) : 0, held: jobs?.held ?? 0 }))
      .filter(({ awaiting, held }) => awaiting !== 0 || held);
  }

  return { content: failedList(signal, false, findQueues, reload), update: (group) => (latest = group) };
}
