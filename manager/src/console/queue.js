// A queue in the words of `flotilla queue list`: its six figures, its warnings, and the table of queues.

import { href } from "./address.js";
import { duration, number } from "./format.js";
import { count, make } from "./page.js";
import { Table } from "./table.js";
import { badge, link } from "./widgets.js";

/**
 * @typedef {object} Jobs
 * @property {number} waiting
 * @property {number} [blocked] Jobs that wait for an earlier job with the same key.
 * @property {number} delayed
 * @property {number} running
 * @property {number | null} failed
 * @property {number} [held] The failed jobs that block their keys.
 * @property {number} oldest_waiting_ms
 * @property {number} [oldest_blocked_ms]
 * @property {number} [behind_transaction] Offsets from the first open transaction on, which no other figure includes.
 * @property {number} dropped Jobs that were deleted unfinished, or that failed without a dead letter.
 * @property {number} held_back Jobs behind the limit on delayed, blocked or running jobs.
 * @property {boolean} stalled Whether a job that is held back could run.
 * @property {boolean} paused
 * @property {boolean} [ordered]
 * @property {boolean} [at_blocked_limit]
 * @property {boolean} [at_backoff_limit]
 * @property {boolean} [at_memory_limit]
 * @property {boolean} [at_lock_limit]
 * @property {boolean} [awaits_promotion]
 */

/** @typedef {Jobs | null | undefined} KnownJobs Missing if a leader does not respond. */
/** @typedef {{group: string, members: number, topics?: object, jobs?: KnownJobs}} Queue */

/** An age in whole seconds. @param {number} milliseconds */
export const ageText = (milliseconds) => duration(Math.max(1, Math.ceil(milliseconds / 1000)) * 1000);

/** @param {KnownJobs} jobs @param {number} workers @returns {Record<string, string>} */
export const queueFigures = (jobs, workers) => ({
  Waiting: number(jobs?.waiting),
  Delayed: number(jobs?.delayed),
  Running: number(jobs?.running),
  Failed: number(jobs?.failed),
  Workers: number(workers),
  Oldest: jobs?.waiting ? ageText(jobs.oldest_waiting_ms) : "\u2013",
});

/** Missing if the group has none, or the user may not see the configs. @param {import("./group.js").Group} group */
export const deadLetterTopic = ({ configs }) =>
  configs?.find(({ name }) => name === "errors.deadletterqueue.topic.name")?.value;

/** The queues whose failed jobs a topic contains, in words. @param {{dead_letter_sources?: (string | null)[]}} _ */
export const sourcesOf = ({ dead_letter_sources = [] }) =>
  [...new Set(dead_letter_sources.map((name) => name ?? "a queue that you may not see"))].join(" and ");

/** Why jobs are held back, and what to do. @param {Jobs} jobs */
function heldBack({ held_back, stalled, at_blocked_limit, at_backoff_limit, at_memory_limit, at_lock_limit }) {
  if (at_lock_limit) {
    return (
      `The limit on locks keeps ${count(held_back, "job")} waiting. Raise share.partition.max.record.locks ` +
      "under Configs, or make the workers hold fewer jobs."
    );
  }

  const unread = `keeps ${count(held_back, "job")} unread`;
  if (at_blocked_limit) {
    return (
      `The limit on blocked jobs ${unread}. Finish or cancel the jobs of the keys that are listed under Keys, or ` +
      "raise share.partition.max.blocked.ranges under Configs."
    );
  }
  if (at_backoff_limit) {
    return (
      `The limit on jobs that are in backoff or held ${unread}. Fix the cause of the failures and choose Retry, or ` +
      "raise share.partition.max.backoff.records under Configs."
    );
  }

  const effect = `${unread}${stalled ? ", and at least one is due" : ""}`;
  return at_memory_limit
    ? `The broker's memory limit for delayed jobs ${effect}. Give the brokers more memory, or cancel scheduled jobs.`
    : `The limit on delayed jobs ${effect}. Raise share.partition.max.delayed.records under Configs, or cancel ` +
        "scheduled jobs.";
}

/** Why jobs do not run or are lost, each as a label and as a longer text. @param {{jobs?: KnownJobs}} _ */
export function queueWarnings({ jobs }) {
  if (!jobs) return [];

  const { held = 0, behind_transaction = 0 } = jobs;
  const all = [
    {
      applies: jobs.paused,
      label: "paused",
      text: "The queue is paused, so workers get no jobs. To continue, choose Resume.",
    },
    {
      applies: jobs.awaits_promotion,
      label: "standby",
      text: "Workers get no jobs until the restore ends or the topic is promoted, because jobs may run elsewhere.",
    },
    {
      applies: held > 0,
      label: `${number(held)} held`,
      text:
        `The queue has ${count(held, "held job")}. A held job has failed, and blocks its key until you retry or ` +
        "discard the job under Keys or Failed jobs.",
    },
    {
      applies: behind_transaction > 0,
      label: "open transaction",
      text:
        `The figures omit up to ${count(behind_transaction, "job")} behind an open transaction. Such jobs wait ` +
        "until the transaction ends.",
    },
    {
      applies: jobs.held_back > 0,
      label: jobs.stalled ? "stalled" : `${number(jobs.held_back)} held back`,
      text: heldBack(jobs),
    },
    {
      applies: jobs.dropped > 0,
      label: `${number(jobs.dropped)} dropped`,
      text:
        `The queue has dropped ${count(jobs.dropped, "job")}. A job is dropped if it expires, if retention.bytes, ` +
        "a trim or compaction deletes the job before it is finished, or if the job fails and the queue has no " +
        "dead-letter topic.",
    },
  ];
  return all.filter(({ applies }) => applies);
}

/** The labels of a queue's warnings. @param {Queue} queue */
export const queueBadges = (queue) =>
  queueWarnings(queue).map(({ label, text }) => Object.assign(badge(label, "warn"), { title: text }));

/** @param {Queue} queue */
const isStopped = ({ jobs }) => !jobs || jobs.stalled || jobs.paused;

/** Unknown, stalled and paused queues first, and then by failed, dropped and waiting jobs. @param {Queue[]} queues */
export const worstFirst = (queues) =>
  [...queues].sort(
    (one, other) =>
      Number(isStopped(other)) - Number(isStopped(one)) ||
      (other.jobs?.failed ?? 0) - (one.jobs?.failed ?? 0) ||
      (other.jobs?.dropped ?? 0) - (one.jobs?.dropped ?? 0) ||
      (other.jobs?.waiting ?? 0) - (one.jobs?.waiting ?? 0),
  );

/** A share group is a queue if it reads the topic of its own name. @param {Queue} queue */
const sectionOf = ({ group, topics = {} }) => (Object.hasOwn(topics, group) ? "queues" : "groups");

/** @param {string} title @returns {import("./table.js").Column<Queue>} */
function figureColumn(title) {
  /** @param {Queue} queue */
  function cell(queue) {
    const { group, jobs, members } = queue;
    const text = queueFigures(jobs, members)[title];
    const failed = make("a", { href: href(sectionOf(queue), group, "failed"), className: "name failed" }, text);
    // A phone has no room for the table's head, and shows the title with each figure.
    return make("span", { title }, title === "Failed" && jobs?.failed ? failed : text);
  }

  return { title, cell, className: "number" };
}

/** @param {import("./table.js").Column<Queue>[]} [further] The last columns. @returns {Table<Queue>} */
export function queueTable(further = []) {
  /** @param {Queue} queue */
  function name(queue) {
    const blocked = queue.jobs?.blocked ? [badge(`${number(queue.jobs.blocked)} blocked`, "")] : [];
    const ordered = queue.jobs?.ordered ? [badge("ordered", "")] : [];
    const unknown = queue.jobs || !Object.keys(queue.topics ?? {}).length ? [] : [badge("unknown", "warn")];
    const labels = [...unknown, ...ordered, ...queueBadges(queue), ...blocked];
    return make("span", { className: "badges" }, link(sectionOf(queue), queue.group), ...labels);
  }

  /** @type {Table<Queue>} */
  const table = new Table("Queues", ({ group }) => group, [
    { title: "Queue", cell: name, className: "long" },
    ...Object.keys(queueFigures(null, 0)).map(figureColumn),
    ...further,
  ]);
  table.element.classList.add("queue-list");
  return table;
}
