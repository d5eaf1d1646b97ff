// The failed jobs that are held or await a redrive: those of all queues on a page, and those of one queue in its tab.

import { href } from "./address.js";
import { data } from "./api.js";
import { moment, number, printable } from "./format.js";
import { gapOf, lacksLag } from "./gaps.js";
import { reasonText } from "./job.js";
import { jobButtons, summary } from "./job-actions.js";
import { jobList } from "./job-list.js";
import { deadLetters, unfinishedJobs } from "./job-pages.js";
import { make } from "./page.js";
import { badge, card, chooser, heading } from "./widgets.js";

/** @import { Listed } from "./consumers.js" */
/** @import { Group } from "./group.js" */
/** @import { Job } from "./jobs.js" */
/** @import { View } from "./tabs.js" */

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

/** @param {boolean} namesGroup @param {() => void} reload @returns {import("./table.js").Column<Job>[]} */
function columns(namesGroup, reload) {
  /** @param {Job} job */
  function queue({ group, topic }) {
    const target = namesGroup ? href(group === topic ? "queues" : "groups", group, "failed") : href("topics", topic);
    return make("a", { href: target, className: "name clamped" }, printable(namesGroup ? group : topic));
  }

  /** @param {Job} job */
  function reason(job) {
    const text = reasonText(reasonOf(job));
    if (job.letter) return text;
    return make("div", { className: "stack" }, make("span", { className: "badges" }, badge("held", "bad")), text);
  }

  /** The time at which a held job has failed is not stored. @param {Job} job */
  const failedAt = (job) => moment(job.letter ? job.timestamp_ms : -1).slice(0, 19);

  return [
    { title: namesGroup ? "Queue" : "Topic", cell: queue, className: namesGroup ? "queue" : "queue minor" },
    { title: "Job", cell: summary, className: "job" },
    { title: "Reason", cell: reason, className: "reason" },
    { title: "Attempts", cell: ({ attempts }) => number(attempts), className: "number attempts" },
    { title: "Failed at", cell: failedAt, className: "number minor" },
    { title: "", cell: (job) => jobButtons(job, reload), className: "controls" },
  ];
}

/**
 * The lists that have failed jobs. Dead letters whose number is unknown may still be readable. Held jobs are not,
 * because they are unknown only while their partition has no leader.
 * @param {Pick<Listed, "group" | "jobs">} _ @param {string} topic @param {number | null | undefined} awaiting
 */
const sourcesOf = ({ group, jobs }, topic, awaiting) => [
  ...(jobs?.held ? [unfinishedJobs(group, topic, { state: "held" })] : []),
  ...(awaiting === 0 ? [] : [deadLetters(group, topic)]),
];

/** @param {string} scope */
const orderChoice = (scope) =>
  chooser("order", "Order", [
    ["id", `Oldest first${scope}`],
    ["newest", `Newest first${scope}`],
  ]);

/** @param {AbortSignal} signal */
export function failedPage(signal) {
  /** @param {AbortSignal} signal */
  async function find(signal) {
    /** @type {{groups: Listed[], complete: boolean}} */
    const found = await data("/groups", { signal });
    const shared = found.groups.filter(({ group_type }) => group_type === "share");

    const sources = shared.flatMap((group) =>
      Object.keys(group.topics).flatMap((topic) => sourcesOf(group, topic, group.awaiting_redrive)),
    );
    return { sources, gap: gapOf(found, shared.filter(lacksLag)) };
  }

  const list = jobList(signal, {
    label: "Failed jobs",
    columns: (reload) => columns(true, reload),
    order: orderChoice(" in each queue"),
    find,
    none: () => "The queues that you may see have no failed jobs",
  });
  return [heading("Failed jobs"), card(make("div", { className: "panel" }, ...list))];
}

/** @param {AbortSignal} signal @param {Group} group @param {() => void} onChange @returns {View<Group>} */
export function failedTab(signal, group, onChange) {
  let latest = group;

  async function find() {
    // A count of zero that is not final does not prove that there is no dead letter.
    const awaiting = (/** @type {number | null} */ count) => (latest.awaiting_redrive_complete ? count : null);
    const counts = Object.entries(latest.awaiting_redrive_by_topic ?? {});
    const sources = counts.flatMap(([topic, count]) => sourcesOf(latest, topic, awaiting(count)));
    return { sources, gap: gapOf({ complete: true }, latest.jobs ? [] : [latest]) };
  }

  const content = jobList(signal, {
    label: "Failed jobs",
    columns: (reload) => columns(false, reload),
    order: orderChoice(""),
    find,
    none: () => "There are no failed jobs",
    queue: group.partitions.some(({ topic }) => topic === group.group) ? group.group : undefined,
    onChange,
  });
  return { content, update: (group) => (latest = group) };
}
